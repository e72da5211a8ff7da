// Package comparison makes the same seeded random calls on PostgreSQL and the memory store, and compares the results
// that the contract specifies. PostgreSQL reimplements the delivery rules in SQL, so only a test keeps the two
// consistent.
package comparison
