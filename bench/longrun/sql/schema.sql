-- The application's own tables.
CREATE TABLE orders (id bigint PRIMARY KEY, customer integer NOT NULL);
CREATE INDEX ON orders (customer, id);
CREATE TABLE invoices (order_id bigint PRIMARY KEY);
CREATE TABLE visits (customer integer NOT NULL, orders_shown bigint[] NOT NULL);
