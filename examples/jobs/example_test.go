package jobs_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/examples/jobs"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

type Video struct{ URL string }

var Download = rheo.NewType[Video]("download")

func download(ctx context.Context, d *rheo.Delivery, video Video) error {
	if video.URL == "" {
		return rheo.Reject(errors.New("the video has no URL"))
	}
	jobs.SetResult(ctx, d.Key+".mp4")
	return nil
}

func reportFailure(_ context.Context, d *rheo.Delivery, err error) error {
	fmt.Println("cannot download", d.Key+":", err)
	return nil
}

func runWorkers(ctx context.Context, table *jobs.Table[*sql.Tx]) error {
	handler := rheo.Route(
		jobs.Handle(table, Download, download, rheo.Policy{MaxAttempts: 5, OnLastFailure: reportFailure}),
	)
	return table.Run(ctx, handler, &rheo.ConsumerOptions{Concurrency: 2, HandlerTimeout: 2 * time.Hour})
}

func requestDownload(ctx context.Context, table *jobs.Table[*sql.Tx], videoID string, video Video) error {
	_, isNew, err := table.Insert(ctx, Download.New(videoID, video), 0)
	if err == nil && !isNew {
		fmt.Println(videoID, "is already being downloaded")
	}
	return err
}

func printJobs(ctx context.Context, table *jobs.Table[*sql.Tx], status jobs.Status) error {
	list, err := table.List(ctx, status, 100)
	for _, job := range list {
		fmt.Printf("%s %s: attempt %d, result %q, error %q\n", job.Key, job.Status, job.Attempt, job.Result, job.Error)
	}
	return err
}

func Example() {
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "jobs")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	db, err := sql.Open("sqlite", "file:"+filepath.Join(dir, "videos.db")+
		"?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)")
	check(err)
	defer db.Close()
	store := sqlitestore.New(db, nil)
	defer store.Close()
	group, err := ensureGroup(ctx, store)
	check(err)
	_, err = db.ExecContext(ctx, jobs.Schema)
	check(err)
	table := jobs.New(db, group, rheo.NewTransactor(db, db.BeginTx, nil), (*sql.Tx).QueryRowContext)

	check(requestDownload(ctx, table, "cats", Video{URL: "https://example.com/cats"}))
	check(requestDownload(ctx, table, "cats", Video{URL: "https://example.com/cats"}))
	check(requestDownload(ctx, table, "birds", Video{}))
	check(requestDownload(ctx, table, "dogs", Video{URL: "https://example.com/dogs"}))
	_, err = table.CancelKey(ctx, "dogs")
	check(err)

	working, stop := context.WithCancel(ctx)
	stopped := make(chan error)
	go func() { stopped <- runWorkers(working, table) }()
	check(group.WaitFor(ctx, rheo.End))
	stop()
	check(<-stopped)

	for _, status := range []jobs.Status{jobs.Succeeded, jobs.Failed, jobs.Cancelled} {
		check(printJobs(ctx, table, status))
	}
	// Output:
	// cats is already being downloaded
	// cannot download birds: the video has no URL
	// cats succeeded: attempt 1, result "cats.mp4", error ""
	// birds failed: attempt 1, result "", error "the video has no URL"
	// dogs cancelled: attempt 0, result "", error ""
}
