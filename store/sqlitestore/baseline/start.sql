-- Installs version @LATEST of Rheo's schema. Run it in one transaction, and stop at the first error.
-- When you upgrade Rheo, keep this file and add the output of: rheo migrate --print --after @LATEST

-- The migrations that have been applied. Rheo ignores the rows with a negative version.
@COPY TABLE schema
