-- name_problem describes what is wrong with an ID, type or other name, or returns null. validation.go has the same list
-- of forbidden characters (TestSQLAndGoAcceptTheSameNames).
CREATE OR REPLACE FUNCTION {name_problem}(field text, name text) RETURNS text LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    hidden text;
BEGIN
    IF octet_length(name) NOT BETWEEN 1 AND 255 THEN
        RETURN format('%s has %s bytes, must have 1 to 255', field, octet_length(name));
    END IF;
    -- Controls, formats, separators, spaces other than U+0020, and private characters.
    hidden := upper(to_hex(ascii(substring(name COLLATE "C" FROM
        E'[\\u0001-\\u001F\\u007F-\\u00A0\\u00AD\\u0600-\\u0605\\u061C\\u06DD\\u070F\\u0890\\u0891\\u08E2\\u1680\\u180E\\u2000-\\u200F'
        '\\u2028-\\u202F\\u205F-\\u206F\\u3000\\uE000-\\uF8FF\\uFDD0-\\uFDEF\\uFEFF\\uFFF0-\\uFFFB\\uFFFE\\uFFFF\\U000110BD\\U000110CD'
        '\\U00013430-\\U0001343F\\U0001BCA0-\\U0001BCA3\\U0001D173-\\U0001D17A\\U00040000-\\U000E00FF\\U000E01F0-\\U0010FFFF]'))));
    RETURN field || ' holds U+' || lpad(hidden, greatest(4, length(hidden)), '0') || ', must be printable characters';
END $$;
