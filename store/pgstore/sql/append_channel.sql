SELECT 'rheo_' || $1::text::regclass::oid
