SELECT s.id, s.name, {has_pending}(s.id) FROM {streams} s WHERE s.name IS NOT NULL AND ($1::text[] IS NULL OR s.name = ANY ($1::text[]))
