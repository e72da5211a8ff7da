// Package jobtable keeps the rows of package jobs. It has the table's SQL for the three SQL stores, which run it, and
// the rules by which a row changes.
package jobtable

// # Changing the source
//
// No rule is written in SQL. A caller reads a row, changes a copy with one of the methods in rules.go, and swaps the
// copy in if the row's revision is still the one that it has read (swap.go). Only inserting a unique job needs more than
// that (unique.go).
//
// Several streams and stores can share a table, so every row names its stream's ID. A row from before the table had that
// column is unclaimed until owners.go has found its stream.
//
// The tests need drivers, and are in internal/tests/jobstest.

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"
)

// MaxCallTime ends a call to a server that has vanished without closing the connection.
const MaxCallTime = 30 * time.Second

// Keeper is the optional interface of a store that can run a job table's statements.
type Keeper interface {
	// JobPool returns the store's own connections.
	JobPool() Pool
	// JobTx returns the user's transaction, if the store is bound to one, and otherwise nil.
	JobTx() Tx
}

// Conn runs statements, and returns errors that wrap the sentinels of package rheo.
type Conn interface {
	Layout() Layout
	// Run sends the statements in order. Those that write take effect together.
	Run(ctx context.Context, access Access, statements ...Statement) error
	// FindStream returns ErrNotFound if there is no such stream.
	FindStream(ctx context.Context, name string) (*Stream, error)
	// RecordQueue adds a queue to the stream's settings, unless they have it.
	RecordQueue(ctx context.Context, stream string, queue Queue) error
}

// Pool is a store's connections, of which all tables together use only a few at a time. It repeats statements and
// transactions after a deadlock.
type Pool interface {
	Conn
	// FindStreams returns those of the streams that exist, by name.
	FindStreams(ctx context.Context, names ...string) (map[string]*Stream, error)
	// RecordFirstQueue is like RecordQueue, but changes nothing if the stream records any queue.
	RecordFirstQueue(ctx context.Context, stream string, queue Queue) error
	// Alter changes a table as the store runs its migrations, which wait only briefly for locks. SQLite lacks it.
	Alter(ctx context.Context, change Alteration) error
	// Share passes the write to [WriteAll] together with those of other callers (group commit). The statement has its
	// own timeout, so ctx needs none.
	Share(ctx context.Context, w *Write) error
	// RunLocking calls work in a READ COMMITTED transaction that may have to wait for a lock.
	RunLocking(ctx context.Context, work func(context.Context, Tx) error) error
	// RunTx is like RunLocking, but doesn't wait for its turn, because it does the application's own work.
	RunTx(ctx context.Context, work func(context.Context, Tx) error) error
}

// Alteration is a change to a table that may be in use.
type Alteration struct {
	Table  string // quoted
	Script string
	Probe  string // a query that fails until some process has run the script
}

// Tx is an open transaction. It also implements rheo.Tx.
type Tx interface {
	Conn
	// IsUsers reports whether the user began the transaction, in which case it may have any isolation level.
	IsUsers() bool
	// RunBeside runs a statement on another connection, and fails if it can't get one soon.
	RunBeside(ctx context.Context, access Access, statement Statement) error
}

// Access says what statements do.
type Access int

// The kinds of access.
const (
	Reading Access = iota
	Writing
	// WritingIfOpen first checks that the database hasn't rolled back the user's transaction.
	WritingIfOpen
)

// Dialect is a database's flavour of SQL. MySQL includes MariaDB.
type Dialect string

// The dialects.
const (
	Postgres Dialect = "postgres"
	MySQL    Dialect = "mysql"
	SQLite   Dialect = "sqlite"
)

// Layout describes a store's own tables.
type Layout struct {
	Dialect Dialect
	Schema  string // on PostgreSQL, the schema that the store's options name
	// These are the quoted names of the tables.
	Streams, Groups, Scheduled string
}

// Statement is SQL with its arguments, whose placeholders are $1, $2 and so on for PostgreSQL, and question marks
// elsewhere.
type Statement struct {
	Text string
	// Args are strings, numbers, booleans and nil, or slices of them in PostgreSQL's pool. On MySQL, a string may be a [Private].
	Args []any
	// Read receives the rows of a query, and is called again if the statement is repeated. It is nil for a statement
	// without rows.
	Read func(Rows) error
	// Changed, if set, receives the number of rows that a statement without Read has changed.
	Changed *int64
	// IsLookup marks a query whose plan and isolation level don't matter, so that it needs no transaction around it.
	IsLookup bool
}

// Private is a text that an erasure must be able to remove, so it must not appear in the SQL.
type Private string

// Rows is the result of a query. The store checks its error and closes it.
type Rows interface {
	Next() bool
	Scan(targets ...any) error
}

// Stream is a stream as its jobs see it.
type Stream struct {
	Name, ID   string
	Key        int64 // lets a statement check that the stream still exists
	CreatedAt  int64 // in microseconds since 1970
	Partitions int
	MaxAge     time.Duration
	Inherits   bool    // some of its limits are those of its queue; only [Conn.FindStream] and [Pool.FindStreams] know that
	First      []int64 // the log's first sequence number in each partition; unset by [Conn.FindStream]
	Queues     []Queue
	// QueueID is set for the stream of a priority class, and is the ID of the queue's own stream. Only
	// [Conn.FindStream] knows it.
	QueueID string
}

// HasQueue reports whether the stream records that a group's jobs are in a table.
func (s *Stream) HasQueue(table, group string) bool {
	return slices.ContainsFunc(s.Queues, func(q Queue) bool { return q.Name == table && q.Group == group })
}

// ClassOf returns the name of the queue's own stream if this one holds a priority class, and otherwise "".
func (s *Stream) ClassOf() (queue string) {
	for _, q := range s.Queues {
		queue = cmp.Or(queue, q.ClassOf)
	}
	return queue
}

// The priorities that have a stream beside the queue's own, whose name ends with them. They are stored, so they can't change.
const (
	High = "high"
	Low  = "low"

	classSeparator = ":"
)

// Normal is the priority whose stream is the queue's own.
const Normal = "normal"

// NameClass returns the name of the stream for one of a queue's priorities.
func NameClass(queue, priority string) string { return queue + classSeparator + priority }

// ListStreamNames returns the names that a queue's streams can have, its own first.
func ListStreamNames(queue string) []string {
	return []string{queue, NameClass(queue, High), NameClass(queue, Low)}
}

// TrimNormal returns "mail" for "mail:normal", which is how users name only the queue's own stream. Other names stay as they are.
func TrimNormal(name string) string { return strings.TrimSuffix(name, classSeparator+Normal) }

// Queue is a group whose jobs are in a table. It converts to rheo.JobTable.
type Queue struct {
	Name    string `json:"name"` // the table's
	Group   string `json:"group"`
	ClassOf string `json:"class_of,omitempty"`
}
