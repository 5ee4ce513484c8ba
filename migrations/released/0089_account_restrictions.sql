-- Why the vendor says that the account reaches no customer, and since when. Both are null if it does not.
alter table credentials_test
    add column if not exists restriction text,
    add column if not exists restricted_since timestamptz;
