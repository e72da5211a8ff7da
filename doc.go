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
// Handle the events, in as many processes as you like:
//
//	billing, err := orders.EnsureGroup(ctx, "billing", nil)
//	...
//	consumer := rheo.NewConsumer(billing, rheo.HandleJSON(bill), nil)
//	err = consumer.Run(ctx)
//
// To move to another database, change the first line. PostgreSQL, MySQL, SQLite, Redis and MongoDB have packages of their own under
// rheo/store.
//
// # What you can rely on
//
// Delivery is at least once. If a handler, a process or a machine crashes, the event is delivered again. To make the effect of a
// handler happen exactly once, commit it together with the acknowledgement: see [AckTx].
//
// Events with the same key are stored in the order in which they were appended. By default a group handles events in parallel, so a later
// one can overtake one that fails. With [OrderingKey] it handles those with the same key one after the other, also if several processes share
// the work, and different keys in parallel.
//
// Appending twice is safe. An event whose ID is already in the partition is not stored again.
//
// A failing event is retried for 10 to 13 hours. After that it becomes a dead letter, which you can inspect and deliver again. If
// a service that your handler needs is down for an hour, no event becomes a dead letter.
//
// # Words
//
// A stream is a named log of events. It is split into partitions, and the events of each partition are numbered 1, 2, 3 and so
// on, without gaps. A group is a named, durable reader of a stream. Groups do not affect each other. A consumer runs the handler
// of a group in one process. While a handler works on an event, its consumer holds a lease on it, and no other consumer gets the
// event.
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
