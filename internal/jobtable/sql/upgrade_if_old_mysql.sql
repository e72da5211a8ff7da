-- MySQL has no ADD COLUMN IF NOT EXISTS, so this chooses between the upgrade and a statement that does nothing.
SET @rheo_upgrade = IF(EXISTS (
    SELECT 1 FROM information_schema.columns
    WHERE table_schema = COALESCE(NULLIF('{schema name}', ''), database()) AND table_name = '{name}' AND column_name = 'stream_id'
), 'DO 0', '{upgrade}');
PREPARE rheo_upgrade FROM @rheo_upgrade;
EXECUTE rheo_upgrade;
DEALLOCATE PREPARE rheo_upgrade;
