// Package rheo keeps events in the database you already have and delivers them to consumer groups. There is no broker to run.
//
// Publish an event:
//
//	client := rheo.New(filestore.New("shop-data", nil), nil)
//	orders, err := client.EnsureStream(ctx, "orders", nil)
//	...
//	_, err = orders.Append(ctx, rheo.Event{
//		Type: "order.placed", Key: "alice", Payload: rheo.JSON(order),
//	})
//
// Handle the events:
//
//	billing, err := orders.EnsureGroup(ctx, "billing", nil)
//	...
//	consumer := rheo.NewConsumer(billing, rheo.HandleJSON(bill), nil)
//	err = consumer.Run(ctx)
//
// The file store serves one process. To share the work among many processes, pass a store for your database to [New]. PostgreSQL,
// MySQL, SQLite, Redis and MongoDB have packages of their own under rheo/store.
//
// # What you can rely on
//
// At-least-once delivery: if a process crashes, its events are delivered again. So make your handlers idempotent.
//
// Idempotent appends: an event whose ID its partition remembers is not stored again. See [Stream.Append].
//
// Exactly-once effects in your transaction: [InTx] commits the writes of a handler together with its acknowledgement, and
// [Stream.AppendTx] commits an event together with your data. Both need a store with transactions. If you replay an event, its
// handler runs and commits again.
//
// Order per key: with [OrderingKey], a group handles the events of a key one at a time and in order, across all processes, and
// different keys in parallel. Later events wait for one that fails, until it succeeds or is a dead letter. By default a group has
// no order.
//
// Fencing: the store refuses the result of a consumer that has lost its lease.
//
// # Failures
//
// By default, a failing event is retried with exponential backoff and jitter for 10 to 13 hours. Then it becomes a dead letter: it
// moves to the dead-letter queue (DLQ) of its group, where you can inspect it and deliver it again. If many events fail in a row, a
// circuit breaker defers them, and the consumer goes on with the others. See [GroupConfig] and [ConsumerOptions].
//
// # Patterns
//
// Consumers pull events, so a slow handler causes backpressure on the fetch, and never on [Stream.Append]. Cancel the context of
// [Consumer.Run] for a graceful shutdown. The guides have recipes for fan-out, fan-in, sagas, projections and their backfill, upcasting,
// and erasure under the GDPR; docs/README.md lists them by name.
//
// # Words
//
// A stream is a named log of events. It is split into partitions, and the events of each partition are numbered 1, 2, 3 and so
// on, without gaps. A group is a named, durable reader of a stream. Groups do not affect each other. A consumer runs the handler
// of a group in one process. While a handler works on an event, its consumer holds a lease on it, and no other consumer gets the
// event.
//
// The place of an event is its partition and its number there, the sequence. An event is pending while a group has
// begun it and not finished it. If retention removes a pending event or a dead letter, the store keeps a copy beside
// the log: a kept event. A hold is an open circuit breaker. A look is one check of which events a group has finished.
//
// [store.AllowPending] uses "pending" in another sense: it lets a read leave out the events of transactions that have
// just committed, which have no sequence yet.
//
// A trace shows the events with an ID or a key (its matches), the events that led to them (causes), those that followed
// from them (effects), and what each group has done with each. [Event.CausedBy] makes these links.
//
// # Conventions
//
// A function whose name begins with New never fails and never connects. If an option is wrong or the store cannot be reached, the
// first call that needs the store returns the error.
//
// Everything optional is in the last argument, a pointer to a struct. Pass nil for the defaults. A field that is zero has its
// default, too.
//
// If an iterator yields an error, that is its last element. [Collect] turns an iterator into a slice.
package rheo
