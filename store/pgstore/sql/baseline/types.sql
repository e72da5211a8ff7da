-- The baseline's composite types. The text below is part of the output of Baseline.
-- Callers: baselineSQL in schema_baseline.go.

-- The functions pass these records to each other. A type may already exist, because it survives a reset that removes
-- only tables.
BEGIN
@COPY TYPE fetch_request
EXCEPTION WHEN duplicate_object THEN NULL;
END;

BEGIN
@COPY TYPE queue_change
EXCEPTION WHEN duplicate_object THEN NULL;
END;

BEGIN
@COPY TYPE due_lane
EXCEPTION WHEN duplicate_object THEN NULL;
END;
