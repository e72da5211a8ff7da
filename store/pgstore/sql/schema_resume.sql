UPDATE {groups} SET config = config - 'paused' - 'paused_until' WHERE config ->> 'paused' = 'the schema is being migrated';
