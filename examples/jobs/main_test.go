package main

import (
	"context"
	"database/sql"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/store/sqlitestore/sqlitestoretest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestJobs(t *testing.T) {
	t.Chdir(t.TempDir())
	var out strings.Builder
	must(t, run(t.Context(), nil, &out))
	const want = `cats is already being downloaded
cats succeeded: attempt 1, result "cats.mp4", error ""
birds failed: attempt 1, result "", error "the video has no URL"
dogs cancelled: attempt 0, result "", error ""
`
	if out.String() != want {
		t.Errorf("got:\n%swant:\n%s", &out, want)
	}
}

// The rest of this file runs queues from jobs.New, which docs/reference/jobs.md describes.

func openQueue(ctx context.Context, client *rheo.Client, txs rheo.Transactor[*sql.Tx], name string) (*jobs.Table[*sql.Tx], error) {
	stream, err := client.EnsureStream(ctx, name, &rheo.StreamConfig{MaxAge: 7 * 24 * time.Hour})
	if err != nil {
		return nil, err
	}
	workers, err := stream.EnsureGroup(ctx, "workers", nil)
	if err != nil {
		return nil, err
	}
	return jobs.New(ctx, workers, txs, nil)
}

var Notify = rheo.NewType[string]("notify")

func notify(context.Context, *rheo.Delivery, string) error { return nil }

func runWorkers(ctx context.Context, videos, mail *jobs.Table[*sql.Tx]) error {
	downloads := rheo.Route(jobs.Handle(videos, Download, download, rheo.Policy{MaxAttempts: 5}))
	notices := rheo.Route(jobs.Handle(mail, Notify, notify, rheo.Policy{Timeout: time.Minute}))
	return rheo.RunAll(ctx,
		videos.NewConsumer(downloads, &rheo.ConsumerOptions{Concurrency: 2, HandlerTimeout: 2 * time.Hour}),
		mail.NewConsumer(notices, nil),
	)
}

func TestTwoQueues(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	client, db := sqlitestoretest.New(t, "sqlite")
	txs := rheo.NewTransactor(db, db.BeginTx, nil)
	videos, err := openQueue(ctx, client, txs, "videos")
	must(t, err)
	mail, err := openQueue(ctx, client, txs, "mail")
	must(t, err)

	videoID := "cats"
	video := Video{URL: "https://example.com/cats"}
	id, isNew, err := videos.Insert(ctx, jobs.Unique(Download.New(videoID, video)), 0)
	must(t, err)
	if !isNew {
		t.Error("the first job is a duplicate of", id)
	}
	_, _, err = mail.Insert(ctx, Notify.New("alice", "A new video is online"), 0)
	must(t, err)

	ended := make(chan error)
	go func() { ended <- runWorkers(ctx, videos, mail) }()
	await.Until(t, "both jobs have succeeded", func() bool {
		counts, err := jobs.NewAdmin(client).Count(ctx, jobs.Filter{}, 0)
		must(t, err)
		return counts[jobs.Succeeded] == 2
	})
	stop()
	must(t, <-ended)
}
