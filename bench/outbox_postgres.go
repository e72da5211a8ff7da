package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wsql "github.com/ThreeDotsLabs/watermill-sql/v4/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"

	"github.com/rheo-go/rheo/store/pgstore"
)

// publisher adds the event of an order to its transaction.
type publisher[Tx any] = func(ctx context.Context, tx Tx, order int64, payload []byte) error

func inPostgres(server Server, open func(context.Context, *Outbox, *database) (publisher[pgx.Tx], error)) func(context.Context, *Outbox) error {
	return func(ctx context.Context, o *Outbox) error {
		db, err := openDatabase(ctx, server)
		if err != nil {
			return err
		}
		o.closers = append(o.closers, db)
		if _, err := db.pool.Exec(ctx, createOrders); err != nil {
			return err
		}
		publish, err := open(ctx, o, db)
		o.place = func(ctx context.Context, order int64, payload []byte) error {
			return pgx.BeginFunc(ctx, db.pool, func(tx pgx.Tx) error {
				if _, err := tx.Exec(ctx, "INSERT INTO orders VALUES ($1, 1)", order); err != nil {
					return err
				}
				return publish(ctx, tx, order, payload)
			})
		}
		return err
	}
}

func openRheoOutbox(ctx context.Context, o *Outbox, db *database) (publisher[pgx.Tx], error) {
	appendTx, err := o.useRheo(ctx, pgstore.New(db.pool, nil))
	return func(ctx context.Context, tx pgx.Tx, order int64, payload []byte) error {
		return appendTx(ctx, pgstore.PgxTx(tx), order, payload)
	}, err
}

func openPlainOutbox(ctx context.Context, _ *Outbox, db *database) (publisher[pgx.Tx], error) {
	_, err := db.pool.Exec(ctx, "CREATE TABLE outbox (id bigserial PRIMARY KEY, payload jsonb)")
	return func(ctx context.Context, tx pgx.Tx, _ int64, payload []byte) error {
		_, err := tx.Exec(ctx, "INSERT INTO outbox (payload) VALUES ($1)", payload)
		return err
	}, err
}

func openWatermillOutbox(_ context.Context, o *Outbox, db *database) (publisher[pgx.Tx], error) {
	schema := wsql.DefaultPostgreSQLSchema{}
	return func(_ context.Context, tx pgx.Tx, _ int64, payload []byte) error {
		return publishMessage(wsql.TxFromPgx(tx), schema, payload)
	}, o.useWatermill(wsql.BeginnerFromPgx(db.pool), schema, wsql.DefaultPostgreSQLOffsetsAdapter{})
}

// useWatermill creates a topic and its subscriber.
func (o *Outbox) useWatermill(db wsql.Beginner, schema wsql.SchemaAdapter, offsets wsql.OffsetsAdapter) error {
	config := wsql.SubscriberConfig{
		ConsumerGroup: watermillGroup, PollInterval: outboxPoll, RetryInterval: outboxPoll, SchemaAdapter: schema, OffsetsAdapter: offsets,
	}
	subscriber, err := wsql.NewSubscriber(db, config, watermill.NopLogger{})
	if err != nil {
		return err
	}
	o.closers = append(o.closers, subscriber)
	o.consume = func(ctx context.Context) error {
		messages, err := subscriber.Subscribe(ctx, watermillTopic)
		if err != nil {
			return err
		}
		for m := range messages {
			o.handleEvent(m.Payload)
			m.Ack()
		}
		return nil
	}
	return subscriber.SubscribeInitialize(watermillTopic)
}

func publishMessage(tx wsql.Tx, schema wsql.SchemaAdapter, payload []byte) error {
	p, err := wsql.NewPublisher(tx, wsql.PublisherConfig{SchemaAdapter: schema}, watermill.NopLogger{})
	if err != nil {
		return err
	}
	return p.Publish(watermillTopic, message.NewMessage(watermill.NewUUID(), payload))
}

// riverOrder is a job whose arguments are the payload.
type riverOrder struct{ json.RawMessage }

// Kind implements [river.JobArgs].
func (riverOrder) Kind() string { return "order" }

func openRiverOutbox(ctx context.Context, o *Outbox, db *database) (publisher[pgx.Tx], error) {
	workers := river.NewWorkers()
	river.AddWorker(workers, river.WorkFunc(func(_ context.Context, job *river.Job[riverOrder]) error {
		o.handleEvent(job.EncodedArgs)
		return nil
	}))
	client, err := river.NewClient(riverpgxv5.New(db.pool), &river.Config{
		Logger: discardLogs(), Workers: workers, FetchCooldown: outboxPoll, FetchPollInterval: outboxPoll,
		Queues: map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: riverWorkers}},
	})
	o.consume = func(ctx context.Context) error {
		if err := client.Start(ctx); err != nil {
			return err
		}
		<-client.Stopped()
		return nil
	}
	return func(ctx context.Context, tx pgx.Tx, _ int64, payload []byte) error {
		_, err := client.InsertTx(ctx, tx, riverOrder{payload}, nil)
		return err
	}, errors.Join(err, migrateRiver(ctx, db))
}

// openPgQOutbox needs the extension pgq, which Debian has in postgresql-15-pgq3. The consumer also makes the ticks, in place of pgqd.
func openPgQOutbox(ctx context.Context, o *Outbox, db *database) (publisher[pgx.Tx], error) {
	var isInstalled bool
	if err := db.pool.QueryRow(ctx, "SELECT EXISTS (SELECT FROM pg_available_extensions WHERE name = 'pgq')").Scan(&isInstalled); err != nil {
		return nil, err
	}
	if !isInstalled {
		return nil, fmt.Errorf("the extension pgq is %w", ErrNotInstalled)
	}
	_, err := db.pool.Exec(ctx, `CREATE EXTENSION pgq; SELECT pgq.create_queue('orders'), pgq.register_consumer('orders', 'bench');
		SELECT pgq.set_queue_config('orders', 'ticker_max_lag', '1 ms'), pgq.set_queue_config('orders', 'ticker_idle_period', '1 ms')`)
	o.consume = func(ctx context.Context) error {
		for {
			select {
			case <-time.After(outboxPoll):
			case <-ctx.Done():
				return nil
			}
			if err := consumePgQ(ctx, db, o.handleEvent); err != nil {
				return err
			}
		}
	}
	return func(ctx context.Context, tx pgx.Tx, _ int64, payload []byte) error {
		_, err := tx.Exec(ctx, "SELECT pgq.insert_event('orders', 'placed', $1)", string(payload))
		return err
	}, err
}

func consumePgQ(ctx context.Context, db *database, handle func([]byte)) error {
	if _, err := db.pool.Exec(ctx, "SELECT pgq.ticker('orders')"); err != nil {
		return err
	}
	var batch *int64
	if err := db.pool.QueryRow(ctx, "SELECT pgq.next_batch('orders', 'bench')").Scan(&batch); err != nil || batch == nil {
		return err
	}
	var payload []byte
	rows, _ := db.pool.Query(ctx, "SELECT ev_data FROM pgq.get_batch_events($1)", batch) // ForEachRow returns the error
	if _, err := pgx.ForEachRow(rows, []any{&payload}, func() error { handle(payload); return nil }); err != nil {
		return err
	}
	_, err := db.pool.Exec(ctx, "SELECT pgq.finish_batch($1)", batch)
	return err
}
