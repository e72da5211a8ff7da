package retention

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/pgstore"
)

// startSystem starts to handle events and to remove events that are older than keep, until the benchmark ends.
type startSystem func(b *testing.B, pool *pgxpool.Pool, keep time.Duration, m *meter) (appendBatch func(context.Context) error)

var text = strings.Repeat("x", 200)

func startRheo(b *testing.B, pool *pgxpool.Pool, keep time.Duration, m *meter) func(context.Context) error {
	b.Helper()
	store := pgstore.New(pool, nil)
	b.Cleanup(func() { check(b, store.Close()) })
	check(b, store.EnsureSchema(b.Context()))
	client := rheo.New(store, &rheo.Options{Logger: slog.New(slog.DiscardHandler)})
	stream, err := client.EnsureStream(b.Context(), "events", &rheo.StreamConfig{MaxAge: keep})
	check(b, err)
	group, err := stream.EnsureGroup(b.Context(), "handlers", &rheo.GroupConfig{Ordering: rheo.OrderingNone})
	check(b, err)
	consumer := rheo.NewConsumer(group, func(_ context.Context, d *rheo.Delivery) error {
		m.noteHandled(d.Timestamp)
		return nil
	}, nil)
	ended := make(chan error)
	go func() { ended <- consumer.Run(b.Context()) }()
	b.Cleanup(func() { check(b, <-ended) })
	payload := rheo.JSON(text)
	return func(ctx context.Context) error {
		batch := make([]rheo.Event, batchSize)
		for i := range batch {
			batch[i].Payload = payload
		}
		_, err := stream.Append(ctx, batch...)
		return err
	}
}

type riverArgs struct {
	Text string `json:"text"`
}

func (riverArgs) Kind() string { return "event" }

// startRiver uses as many workers and as short intervals as the other comparisons with River.
func startRiver(b *testing.B, pool *pgxpool.Pool, keep time.Duration, m *meter) func(context.Context) error {
	b.Helper()
	logger := slog.New(slog.DiscardHandler)
	migrator, err := rivermigrate.New(riverpgxv5.New(pool), &rivermigrate.Config{Logger: logger})
	check(b, err)
	_, err = migrator.Migrate(b.Context(), rivermigrate.DirectionUp, nil)
	check(b, err)
	workers := river.NewWorkers()
	river.AddWorker(workers, river.WorkFunc(func(_ context.Context, job *river.Job[riverArgs]) error {
		m.noteHandled(job.CreatedAt)
		return nil
	}))
	client, err := river.NewClient(riverpgxv5.New(pool), &river.Config{
		Logger: logger, Workers: workers, FetchCooldown: 2 * time.Millisecond, FetchPollInterval: 20 * time.Millisecond,
		Queues:                      map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: 1000}},
		CompletedJobRetentionPeriod: keep,
	})
	check(b, err)
	lasting := context.WithoutCancel(b.Context())
	check(b, client.Start(lasting))
	b.Cleanup(func() { check(b, client.StopAndCancel(lasting)) })
	return func(ctx context.Context) error {
		jobs := make([]river.InsertManyParams, batchSize)
		for i := range jobs {
			jobs[i].Args = riverArgs{Text: text}
		}
		_, err := client.InsertManyFast(ctx, jobs)
		return err
	}
}
