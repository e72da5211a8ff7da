package guides

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
)

// This file runs jobs without package jobs, as from-job-queues.md describes. It has the code of the sections on policies,
// middleware and StartingNow in other pages.

// videoService records what its jobs do, and the lines of its logger.
type videoService struct {
	logger  *slog.Logger
	started time.Time

	mu     sync.Mutex
	done   []string
	logged int
}

type TranscodeArgs struct {
	VideoID string `json:"video_id"`
}

var (
	Transcode = rheo.NewType[TranscodeArgs]("transcode") // was Kind()
	Announce  = rheo.NewType[string]("announce")
	Prune     = rheo.NewType[struct{}]("prune")
)

func (s *videoService) transcode(ctx context.Context, d *rheo.Delivery, args TranscodeArgs) error {
	err := s.runEncoder(ctx, args.VideoID)
	switch {
	case errors.Is(err, errStillUploading):
		return rheo.Release(time.Minute) // was river.JobSnooze
	case errors.Is(err, errVideoDeleted):
		return rheo.Reject(err) // was river.JobCancel
	}
	return err
}

func (s *videoService) runWorkers(ctx context.Context, client *rheo.Client) error {
	queue, err := client.EnsureStream(ctx, "videos", &rheo.StreamConfig{MaxAge: 7 * 24 * time.Hour})
	if err != nil {
		return err
	}
	workers, err := queue.EnsureGroup(ctx, "workers", &rheo.GroupConfig{MaxPerKey: 1}) // one job at a time per key
	if err != nil {
		return err
	}
	handler := rheo.Route(
		Transcode.Handle(s.transcode).With(rheo.Policy{MaxAttempts: 3, Timeout: 2 * time.Hour, OnLastFailure: s.markFailed}),
		Announce.Handle(s.announce).With(rheo.Policy{MaxAttempts: 10, Timeout: 30 * time.Second, RetryDelay: growByMinutes}),
		Prune.Handle(s.prune).With(rheo.Policy{Timeout: time.Minute}),
	)
	consumer := rheo.NewConsumer(workers, s.logFailures(handler), &rheo.ConsumerOptions{Concurrency: 4}) // was MaxWorkers

	tasks, ctx := errgroup.WithContext(ctx)
	tasks.Go(func() error { return consumer.Run(ctx) })
	tasks.Go(func() error {
		daily := rheo.StartingNow(rheo.Every(24 * time.Hour))
		return queue.Repeat(ctx, "prune", daily, Prune.New("prune", struct{}{}))
	})
	return tasks.Wait()
}

func growByMinutes(attempt int, _ error) time.Duration { // was NextRetry
	return time.Duration(attempt) * time.Minute
}

func (s *videoService) markFailed(ctx context.Context, d *rheo.Delivery, failure error) error {
	args, err := Transcode.Decode(d.Event)
	if err != nil {
		return err
	}
	return s.setStatus(ctx, args.VideoID, "failed: "+failure.Error())
}

func (s *videoService) logFailures(next rheo.Handler) rheo.Handler {
	return func(ctx context.Context, d *rheo.Delivery) error {
		err := next(ctx, d)
		if rheo.IsFailure(err) { // false for nil, Release, Throttle and Continue
			s.logger.ErrorContext(ctx, "job failed", "type", d.Type, "attempt", d.Attempt, "error", err)
		}
		return err
	}
}

func transcodeAndAnnounce(ctx context.Context, client *rheo.Client, videoID string) error {
	queue := client.Stream("videos")
	_, err := queue.Append(ctx, Transcode.New(videoID, TranscodeArgs{VideoID: videoID})) // was Insert
	if err != nil {
		return err
	}
	announcement := Announce.New(videoID, "A new video is online")
	announcement.ID = videoID + "/announcement"
	_, err = queue.Schedule(ctx, rheo.ScheduledEvent{Event: announcement, At: time.Now().Add(3 * time.Hour)}) // was ScheduledAt
	return err
}

func describeAnnouncement(ctx context.Context, workers *rheo.Group, videoID string) (string, error) {
	state, err := workers.StateOf(ctx, rheo.Event{Key: videoID, ID: videoID + "/announcement"})
	return state.String(), err // such as "scheduled for 2030-01-07 11:00:00Z" or "failed once, next attempt in 40s"
}

var (
	errStillUploading = errors.New("still uploading")
	errVideoDeleted   = errors.New("deleted")
)

func (s *videoService) note(what string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.done = append(s.done, what)
	return nil
}

func (s *videoService) Write(line []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.logged++
	return len(line), nil
}

func (s *videoService) runEncoder(ctx context.Context, videoID string) error {
	switch {
	case videoID == "deleted":
		return errVideoDeleted
	case videoID == "corrupt":
		panic("bad frame")
	case time.Since(s.started) < 10*time.Minute:
		return errStillUploading
	}
	select {
	case <-time.After(time.Hour): // longer than the default HandlerTimeout
		return s.note("transcoded " + videoID)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *videoService) setStatus(_ context.Context, videoID, status string) error {
	return s.note(fmt.Sprintf("%s %.24s", videoID, status))
}

func (s *videoService) announce(_ context.Context, d *rheo.Delivery, _ string) error {
	if d.Attempt == 1 {
		return errors.New("no connection")
	}
	return s.note("announced " + d.Key)
}

func (s *videoService) prune(context.Context, *rheo.Delivery, struct{}) error {
	return s.note("pruned")
}

func TestFromJobQueues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(8 * time.Hour) // so that the day has started
		ctx := t.Context()
		client := rheotest.New(t, "videos")
		workers := client.Stream("videos").Group("workers")
		s := &videoService{started: time.Now()}
		s.logger = slog.New(slog.NewTextHandler(s, nil))
		must(t, transcodeAndAnnounce(ctx, client, "cats"))
		for _, id := range []string{"deleted", "corrupt"} {
			_, err := client.Stream("videos").Append(ctx, Transcode.New(id, TranscodeArgs{VideoID: id}))
			must(t, err)
		}
		for _, run := range []struct {
			lasts time.Duration
			want  string
		}{
			{2 * time.Hour, "scheduled for 2000-01-01 11:00:00Z"},
			{time.Hour + 20*time.Second, "failed once, next attempt in 40s; error: no connection"},
			{time.Minute, "finished"},
		} {
			must(t, s.runWorkers(endAfter(t, run.lasts), client))
			state, err := describeAnnouncement(ctx, workers, "cats")
			must(t, err)
			expect(t, strings.Replace(state, "; no consumer runs", "", 1), run.want)
		}
		slices.Sort(s.done)
		expect(t, s.done, "[announced cats corrupt failed: handler panicked deleted failed: deleted pruned transcoded cats]")
		expect(t, s.logged, "5") // three panics, a rejection and an error, but none of the snoozes
		expectProgress(t, workers, "0 unfinished, 2 dead")
	})
}

func TestMiddlewareForOneType(t *testing.T) {
	s := &videoService{}
	s.logger = slog.New(slog.NewTextHandler(s, nil))
	handler := rheo.Route(
		Transcode.HandleWith(s.logFailures(rheo.HandleJSON(s.transcode))).With(rheo.Policy{MaxAttempts: 3}),
	)
	expect(t, rheotest.Handle(t, handler, Transcode.New("", TranscodeArgs{VideoID: "deleted"})), "reject: deleted")
	expect(t, s.logged, "1")
}
