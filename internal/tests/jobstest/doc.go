// Package jobstest tests package jobs on PostgreSQL, MySQL and SQLite, whose drivers the core module cannot import.
// Package programtest runs it with each SQL library.
//
// The directory copied has the file that earlier releases told users to copy. Never edit it, because the tests show that
// such a copy keeps working, and that the changelog's SQL converts its table.
package jobstest
