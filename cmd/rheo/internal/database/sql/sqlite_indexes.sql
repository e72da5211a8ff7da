-- The indexes that can be dropped, with their statements. Those of constraints exist as long as their table does.
SELECT m.tbl_name, coalesce((SELECT group_concat(name, ', ') FROM pragma_index_info(m.name)), ''), l."unique", m.sql || ';'
FROM sqlite_master m JOIN pragma_index_list(m.tbl_name) l ON l.name = m.name
WHERE m.type = 'index' AND m.sql IS NOT NULL
