# One member, because etcd's own failures are not tested.
name: etcd
data-dir: etcd
listen-client-urls: http://127.0.0.1:$port
advertise-client-urls: http://127.0.0.1:$port
listen-peer-urls: http://127.0.0.1:$peer_port
initial-advertise-peer-urls: http://127.0.0.1:$peer_port
initial-cluster: etcd=http://127.0.0.1:$peer_port
# Patroni uses the HTTP API.
enable-grpc-gateway: true
