SELECT e.sequence, e.ts, e.partition, e.id, e.key, e.type, e.metadata, 'null'::jsonb FROM {events} e
