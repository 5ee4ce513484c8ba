-- Receipts that said more than that all is well: lists find by them what did not arrive. Not an index of `entry`, since
-- Postgres would then write all of a row's indexes again at each receipt.
create index concurrently history_receipt on history (at) where event = 'receipt';
