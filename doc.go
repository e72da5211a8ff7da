// Package rheo stores events in the database you already have and delivers them to consumer groups. There is no
// broker to run.
//
// # Getting started
//
// Create a [Client] from the store for your database. This overview uses PostgreSQL with a pgx pool:
//
//	store := pgstore.New(pool, nil)
//	defer store.Close()
//	err := store.EnsureSchema(ctx)
//	...
//	client := rheo.New(store, nil)
//	orders, err := client.EnsureStream(ctx, "orders", nil)
//
// Declare each event [Type] once, and publish events by appending them to a [Stream]:
//
//	var Placed = rheo.NewType[Order]("order.placed")
//
//	_, err = orders.Append(ctx, Placed.New(order.Customer, order))
//
// To handle the events, create a [Group] and run a [Consumer] for it, in as many processes as you like:
//
//	func sendReceipt(ctx context.Context, d *rheo.Delivery, order Order) error { ... }
//
//	receipts, err := orders.EnsureGroup(ctx, "receipts", nil)
//	...
//	mailer := rheo.NewConsumer(receipts, rheo.Route(Placed.Handle(sendReceipt)), nil)
//	err = mailer.Run(ctx) // cancel ctx for a graceful shutdown
//
// # Transactions
//
// On a SQL store, a [Transactor] tells Rheo how to begin a transaction with your database library. Create one with
// pgstore.NewTransactor for pgx, or with [NewTransactor] for database/sql, sqlx, GORM or bun. You can then commit
// an event together with your own data:
//
//	txs := pgstore.NewTransactor(pool)
//
//	err = txs.Run(ctx, func(tx pgx.Tx) error {
//		if _, err := tx.Exec(ctx, "INSERT INTO orders ..."); err != nil {
//			return err
//		}
//		return orders.AppendTx(ctx, txs.Tx(tx), Placed.New(order.Customer, order))
//	})
//
// Wrap a handler in [InTx] to commit its writes together with the event's acknowledgement. [FilterFor] subscribes
// the group to just the types that you handle, and [RunAll] runs several consumers together:
//
//	func bill(ctx context.Context, tx pgx.Tx, d *rheo.Delivery, order Order) error { ... }
//
//	handlers := []rheo.TypeHandler{Placed.Handle(rheo.InTx(txs, bill))}
//	billing, err := orders.EnsureGroup(ctx, "billing", &rheo.GroupConfig{
//		Filter:   rheo.FilterFor(handlers...),
//		Revision: 1, // increase this when you change a setting
//	})
//	...
//	biller := rheo.NewConsumer(billing, rheo.Route(handlers...), nil)
//	err = rheo.RunAll(ctx, biller, mailer)
//
// # Stores
//
// Each store has its own package, which explains how to set it up:
//   - [github.com/rheo-go/rheo/store/pgstore] for PostgreSQL
//   - [github.com/rheo-go/rheo/store/mysqlstore] for MySQL and MariaDB
//   - [github.com/rheo-go/rheo/store/sqlitestore] for SQLite
//   - [github.com/rheo-go/rheo/store/redisstore] for Redis and Valkey
//   - [github.com/rheo-go/rheo/store/mongostore] for MongoDB
//   - [github.com/rheo-go/rheo/store/filestore] for a single process without a database
//   - [github.com/rheo-go/rheo/store/memstore] for tests; see also [github.com/rheo-go/rheo/rheotest]
//
// # Concepts
//
// A stream is a named log of events. It is split into partitions, and the events in each partition have the sequence
// numbers 1, 2, 3 and so on, without gaps. A group is a named, durable reader of a stream, and tracks its progress
// independently of other groups. A consumer runs a group's handler in one process. While the handler is working on an
// event, the consumer holds a lease, which keeps the group's other consumers from receiving that event.
//
// Consumers pull events, so a slow handler applies backpressure to fetching, and never to [Stream.Append].
//
// # Guarantees
//
// Delivery is at-least-once. If a process crashes, its events are redelivered, so make your handlers idempotent.
//
// Appends are idempotent. An event is not stored again as long as its partition remembers its ID; see [Stream.Append].
//
// Writes in a handler's transaction take effect exactly once, provided that the store supports transactions and you
// use [InTx] or [AckTx]. If you replay an event, however, its handler runs and commits again.
//
// By default, a group handles each key's events one at a time and in order, across all processes, while different
// keys run in parallel. A failing event blocks the later events with its key until it succeeds or becomes a dead
// letter. For a read model, set [GroupConfig].StrictOrder, so that later events never continue without a failed one.
// If a key's events need no order, set [OrderingNone].
//
// Leases are fenced: the store rejects the result of a consumer that has lost its lease.
//
// # Failures
//
// By default, a failing event is retried with exponential backoff and jitter for 10 to 13 hours. It then moves to
// the group's dead-letter queue (DLQ), where you can inspect it with [Group.DeadLetters] and redeliver it with
// [Group.Redrive]. If many events fail in a row, a circuit breaker defers them so that the consumer can continue
// with the others. See [GroupConfig] and [ConsumerOptions] for the settings, and use [Client.Trace] to find out
// what happened to an event.
//
// If retrying cannot help, for example because an address is invalid, return [Reject] from your handler to move the
// event to the dead-letter queue at once. A [Policy] gives one event type its own attempts, timeout and retry delay.
//
// # Conventions
//
// Functions whose names start with New never fail and never connect. If an option is invalid or the store is
// unreachable, the first call that needs the store returns the error.
//
// Options are passed as a pointer to a struct in the last argument. Pass nil, or leave a field zero, to get the
// default.
//
// An iterator stops after it yields an error. [Collect] turns an iterator into a slice.
//
// # Further reading
//
// The manual starts at docs/README.md in the repository. It takes you from a quick start to production, and has
// recipes for fan-out, fan-in, sagas, projections and backfills, upcasting, and erasure under the GDPR.
package rheo

// Terms used in the source of this package:
//
//   - An event's offset is its partition and sequence number.
//   - An event is pending, or open, while a group has started but not finished it. store.AllowPending uses the word
//     differently, for committed events that have no sequence number yet.
//   - A group's cursor is the last event that it has reached. Its frontier is the committed offset, up to which every
//     event is finished.
//   - A kept event is the copy that a store retains when it trims a pending event or a dead letter from the log.
//   - A hold is an open circuit breaker.
//   - A trace consists of the events with an ID or key (its matches), the events that led to them (causes) and those
//     that followed from them (effects). Event.CausedBy creates these links.
