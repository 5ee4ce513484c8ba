-- A message can take over the record of one that was never stored, so taken records are searched too.

drop index gap_record_untaken;
create index gap_record_fingerprint on gap_record (fingerprint) where fingerprint is not null;
