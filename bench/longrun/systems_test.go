package longrun

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/pgstore"
)

// features says what -with has turned on. The limits apply to the mails, and are far above the load.
var features = map[string]bool{
	"rate":       false,
	"perkey":     false,
	"concurrent": false,
	"reminders":  false, // each order moves its customer's reminder, which never becomes due
	"delays":     false, // one order in twenty is scheduled for a second later
	"append":     false, // orders are published outside their transactions
}

func parseFeatures(list string) error {
	for name := range strings.SplitSeq(list, ",") {
		if _, ok := features[name]; !ok {
			return fmt.Errorf("there is no feature %q", name)
		}
		features[name] = true
	}
	return nil
}

// countHandlers returns Rheo's Concurrency for each process and group. It grows with the rate, so that the database
// is the bottleneck.
func countHandlers() int { return max(10, *rate/40) }

func configureMails() *rheo.GroupConfig {
	config := rheo.GroupConfig{Ordering: rheo.OrderingNone}
	if features["rate"] {
		config.Rate = rheo.Rate{Events: 5 * *rate, Per: time.Second}
	}
	if features["perkey"] {
		config.RatePerKey = rheo.Rate{Events: 20, Per: time.Second}
	}
	if features["concurrent"] {
		config.MaxConcurrent = (processes + 1) * countHandlers()
	}
	return &config
}

func startRheo(s *shop, pool *pgxpool.Pool) publisher {
	ctx := s.b.Context()
	store := pgstore.New(pool, nil)
	s.b.Cleanup(func() { s.check(store.Close()) })
	s.check(store.EnsureSchema(ctx))
	client := rheo.New(store, &rheo.Options{Logger: slog.New(slog.DiscardHandler)})
	stream, err := client.EnsureStream(ctx, "orders", &rheo.StreamConfig{MaxAge: *keep})
	s.check(err)
	billing, err := stream.EnsureGroup(ctx, "billing", &rheo.GroupConfig{Ordering: rheo.OrderingKey})
	s.check(err)
	mails, err := stream.EnsureGroup(ctx, "mails", configureMails())
	s.check(err)

	txs := pgstore.NewTransactor(pool)
	bill := rheo.InTx(txs, func(ctx context.Context, tx pgx.Tx, _ *rheo.Delivery, o order) error { return s.bill(ctx, tx, o) })
	mail := func(ctx context.Context, d *rheo.Delivery, o order) error { return s.mail(ctx, o, d.Attempt) }
	options := &rheo.ConsumerOptions{Concurrency: countHandlers()}
	ended := make(chan error)
	go func() {
		ended <- rheo.RunAll(ctx, rheo.NewConsumer(billing, rheo.HandleJSON(bill), options), rheo.NewConsumer(mails, rheo.HandleJSON(mail), options))
	}()
	s.b.Cleanup(func() { s.check(<-ended) })
	return func(ctx context.Context, tx pgx.Tx, o order) error { return publishEvent(ctx, stream, txs.Tx(tx), o) }
}

func publishEvent(ctx context.Context, stream *rheo.Stream, tx rheo.Tx, o order) error {
	event := rheo.Event{Key: strconv.Itoa(o.Customer), Payload: rheo.JSON(o)}
	if features["reminders"] {
		reminder := rheo.ScheduledEvent{At: time.Now().Add(24 * time.Hour), Name: "reminder", Event: rheo.Event{Key: event.Key}}
		if err := stream.ScheduleTx(ctx, tx, reminder); err != nil {
			return err
		}
	}
	switch {
	case features["delays"] && o.ID%20 == 0:
		return stream.ScheduleTx(ctx, tx, rheo.ScheduledEvent{At: time.Now().Add(time.Second), Event: event})
	case features["append"]:
		_, err := stream.Append(ctx, event)
		return err
	}
	return stream.AppendTx(ctx, tx, event)
}

type (
	billJob struct{ order }
	mailJob struct{ order }
)

func (billJob) Kind() string { return "bill" }
func (mailJob) Kind() string { return "mail" }

func startRiver(s *shop, pool *pgxpool.Pool) publisher {
	logger := slog.New(slog.DiscardHandler)
	driver := riverpgxv5.New(pool)
	migrator, err := rivermigrate.New(driver, &rivermigrate.Config{Logger: logger})
	s.check(err)
	_, err = migrator.Migrate(s.b.Context(), rivermigrate.DirectionUp, nil)
	s.check(err)
	// Rheo's migrations also make autovacuum visit its busy tables early.
	_, err = pool.Exec(s.b.Context(), "ALTER TABLE river_job SET (autovacuum_vacuum_scale_factor = 0.01, autovacuum_vacuum_cost_delay = 0)")
	s.check(err)

	workers := river.NewWorkers()
	river.AddWorker(workers, river.WorkFunc(func(ctx context.Context, job *river.Job[billJob]) error {
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
			if err := s.bill(ctx, tx, job.Args.order); err != nil {
				return err
			}
			_, err := river.JobCompleteTx[*riverpgxv5.Driver](ctx, tx, job)
			return err
		})
	}))
	river.AddWorker(workers, river.WorkFunc(func(ctx context.Context, job *river.Job[mailJob]) error {
		return s.mail(ctx, job.Args.order, job.Attempt)
	}))
	queue := river.QueueConfig{MaxWorkers: *riverWorkers}
	client, err := river.NewClient(driver, &river.Config{
		Logger: logger, Workers: workers, FetchCooldown: *riverCooldown, CompletedJobRetentionPeriod: *keep,
		Queues: map[string]river.QueueConfig{"billing": queue, "mails": queue},
	})
	s.check(err)
	lasting := context.WithoutCancel(s.b.Context())
	s.check(client.Start(lasting))
	s.b.Cleanup(func() { s.check(client.StopAndCancel(lasting)) })
	return func(ctx context.Context, tx pgx.Tx, o order) error {
		_, err := client.InsertManyTx(ctx, tx, []river.InsertManyParams{
			{Args: billJob{o}, InsertOpts: &river.InsertOpts{Queue: "billing"}},
			{Args: mailJob{o}, InsertOpts: &river.InsertOpts{Queue: "mails"}},
		})
		return err
	}
}
