-- The invoices have no unique key, so that a repeated effect shows up as a second row.
CREATE TABLE invoices (order_id varchar(100) NOT NULL, total integer NOT NULL);
CREATE INDEX invoices_by_order ON invoices (order_id);
CREATE TABLE stock (item varchar(100) PRIMARY KEY, reserved integer NOT NULL DEFAULT 0)
