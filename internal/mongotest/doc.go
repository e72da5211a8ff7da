// Package mongotest has the tests of package mongostore that need a server. It is a module of its own because of its many
// dependencies.
//
// The server is FerretDB 1.24 with SQLite behind it (cmd/ferretdb). The tests build and start it, because Debian has
// no MongoDB server. FerretDB speaks MongoDB's protocol and has unique indexes, on which appends rely. It has no transactions and
// no change streams. Each of its commands reads whole collections, so the conformance suite uses fewer events here.
//
// In one point FerretDB is weaker than MongoDB: its updates with a filter are not atomic. Therefore the tests connect through a
// proxy that lets only one command through at a time. Appends do not need this, and TestAppendToWeakServer shows it. The proxy
// also counts commands, and cuts connections before a command or before its reply.
//
// If mongod is on your PATH, make test-mongo runs the same tests on a real replica set.
//
// If RHEO_TEST_MONGO_URL is set, the tests use this server instead, with a new prefix for each test. The database is the one in
// the URL, or rheo_test. If the server belongs to a replica set, the tests of transactions and change streams run, too. A proxy
// cannot be used with TLS, with several hosts, or with mongodb+srv. For such a server only the tests without a proxy run.
package mongotest
