-- $1 lists the store's tables.
SELECT current_setting('fsync')::boolean, current_setting('full_page_writes')::boolean, current_setting('synchronous_commit'),
    ARRAY(SELECT c.oid::regclass::text FROM unnest($1::text[]) name JOIN pg_class c ON c.oid = to_regclass(name) WHERE c.relpersistence = 'u')
