CREATE TABLE orders (customer varchar(40));
CREATE TABLE invoices (customer varchar(40));
CREATE TABLE outbox (id bigserial PRIMARY KEY, customer varchar(40), payload text);
