// Jobs downloads videos with a job queue. It drops a duplicate, cancels one job, runs the rest, and lists them by status:
//
//	go run ./jobs
//
// It uses SQLite and needs no server. docs/guides/background-jobs.md explains the code.
package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"

	_ "modernc.org/sqlite"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/examples/internal/demo"
	"github.com/rheo-go/rheo/jobs"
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

func main() { demo.Main(run) }

func run(ctx context.Context, _ []string, out io.Writer) error {
	db, err := sql.Open("sqlite", "file:videos.db?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)")
	if err != nil {
		return err
	}
	defer db.Close()
	store := sqlitestore.New(db, nil)
	defer store.Close()
	if err := store.EnsureSchema(ctx); err != nil {
		return err
	}
	table, err := jobs.Open(ctx, rheo.New(store, nil), sqlitestore.NewTransactor(db), "videos", nil)
	if err != nil {
		return err
	}

	for _, name := range []string{"cats", "cats", "dogs"} {
		_, isNew, err := table.Insert(ctx, jobs.Unique(Download.New(name, Video{URL: "https://example.com/" + name})), 0)
		if err != nil {
			return err
		}
		if !isNew {
			fmt.Fprintln(out, name, "is already being downloaded")
		}
	}
	if _, _, err := table.Insert(ctx, Download.New("birds", Video{}), 0); err != nil {
		return err
	}
	if _, err := table.CancelKey(ctx, "dogs"); err != nil {
		return err
	}

	// A service would call Run instead of Drain, which returns when no job is left.
	handler := rheo.Route(Download.Handle(download).With(rheo.Policy{MaxAttempts: 5}))
	if _, err := table.NewConsumer(handler, nil).Drain(ctx); err != nil {
		return err
	}
	for _, status := range []jobs.Status{jobs.Succeeded, jobs.Failed, jobs.Cancelled} {
		list, err := table.List(ctx, status, 100)
		if err != nil {
			return err
		}
		for _, job := range list {
			fmt.Fprintf(out, "%s %s: attempt %d, result %q, error %q\n", job.Key, job.Status, job.Attempt, job.Result, job.Error)
		}
	}
	return nil
}
