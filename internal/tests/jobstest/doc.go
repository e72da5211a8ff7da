// Package jobstest tests package jobs on PostgreSQL, MySQL and SQLite, whose drivers the core module cannot import.
// Package programtest runs it with each SQL library.
package jobstest
