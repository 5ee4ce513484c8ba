# nuncio on Kubernetes, without Postgres and RabbitMQ. Copy this folder, and see docs/operations/deploy.md#kubernetes.

apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: nuncio
resources:
  - workers.yaml

# Set newName to your registry. Before you change the tag to a new release, scale to zero and take a backup: see
# docs/operations/upgrading.md.
images:
  - name: nuncio
    newName: nuncio
    newTag: 0.11.0

# The ConfigMap's name ends with a hash of these files, so an edit replaces the pods. List every template: a language
# whose files are missing gets the default language.
configMapGenerator:
  - name: nuncio
    options:
      labels: { app.kubernetes.io/name: nuncio }
    files:
      - nuncio.toml
      - event.json
      - templates/order-paid.de.txt
      - templates/order-paid.txt
