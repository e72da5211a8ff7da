-- The explicitly created indexes, with their CREATE statements. Indexes that back a constraint can't be dropped, so we
-- needn't check them.
SELECT m.tbl_name, coalesce((SELECT group_concat(name, ', ') FROM pragma_index_info(m.name)), ''), l."unique", m.sql || ';'
FROM sqlite_master m JOIN pragma_index_list(m.tbl_name) l ON l.name = m.name
WHERE m.type = 'index' AND m.sql IS NOT NULL
