-- Failed requests that left their notification open, for the finding `channel_failing`.
create index concurrently error_detail_open on error_detail (channel, at) where status in ('queued', 'sending');
