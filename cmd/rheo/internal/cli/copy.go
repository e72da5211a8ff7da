package cli

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/rheocopy"
	"github.com/rheo-go/rheo/store"
)

const copyHelp = `Copies a stream to another store, to another name, or to more partitions: its
events in order per key, the IDs of erased events, scheduled events, its
limits, and each group with its unfinished events and dead letters. It removes
nothing from the source. To move with little downtime:

  1. Run it with --follow while your service is running, until it has caught up.
  2. Stop your service, and stop the copy with Ctrl-C.
  3. Run it without --follow. If the source changes meanwhile, this fails.
  4. To verify the copy, run it with --compare.
  5. Start your service with the new stream.

You can interrupt the command at any time, and run it again. It records its
progress in the stream rheo-copy-NAME of the target store. Until step 3 has
succeeded, a paused group keeps retention from removing events from the source.

Events get new sequence numbers, so saved positions are not valid in the new
stream. If the stream has jobs, the cancelled ones stay cancelled, but attempts
and results are not copied. Step 3 fails while a job is waiting for its batch.
Each priority class of a queue, such as mail:high, is a stream to copy
separately.`

type copyCommand struct {
	app             *app
	options         rheocopy.Options
	to              string
	follow, compare bool
}

// copyResult is the --json output of copy.
type copyResult struct {
	Stream string `json:"stream"`
	Target string `json:"target"`
	// Complete is false after --follow.
	Complete bool `json:"complete"`
	rheocopy.Result
}

func (a *app) newCopyCommand() *cobra.Command {
	c := &copyCommand{app: a}
	cmd := a.newCommand("copy STREAM --to URL [flags]", "Move a stream with its groups, or give it more partitions", cobra.ExactArgs(1),
		func(ctx context.Context, args []string) error {
			switch {
			case c.to == "" && c.options.As == "":
				return usagef("say where to copy: --to names another store, and --as another stream")
			case c.follow && c.compare:
				return usagef("use either --follow or --compare")
			}
			return a.withStore(ctx, func(from *connection) error { return c.run(ctx, from, args[0]) })
		})
	cmd.Long = copyHelp
	cmd.Example = `  rheo --store file:data copy orders --to postgres://localhost/shop --follow
  rheo copy orders --as orders16 --partitions 16`
	cmd.Flags().StringVar(&c.to, "to", "", "the `URL` of the target store (default: the same store)")
	cmd.Flags().StringVar(&c.options.As, "as", "", "the `NAME` of the new stream (default: the same name)")
	addInt(cmd, &c.options.Partitions, "partitions", 0, 1, store.MaxPartitions, "partitions of the new stream (default: the same number)")
	cmd.Flags().BoolVar(&c.follow, "follow", false, "copy events as they arrive, until you press Ctrl-C")
	cmd.Flags().BoolVar(&c.compare, "compare", false, "change nothing, and fail if the two sides differ")
	return a.refuseEmptyFlags(cmd)
}

func (c *copyCommand) run(ctx context.Context, from *connection, stream string) (err error) {
	// Check the source first, so that a typo doesn't leave a new, empty target store behind.
	if _, err := from.Stream(stream).Info(ctx); err != nil {
		return err
	}
	operation := rheocopy.Copy
	purpose := creating
	if c.follow {
		operation = rheocopy.Follow
	} else if c.compare {
		operation = rheocopy.Compare
		purpose = using
	}
	to := from
	if c.to != "" && c.to != c.app.storeURL() {
		if to, err = c.app.connect(ctx, c.to, purpose); err != nil {
			return withAdvice(err, "This error comes from the --to store.")
		}
		defer func() { err = errors.Join(err, to.close()) }()
	}
	c.app.noteJobsLeftBehind(ctx, from.Stream(stream), "copy", "Cancelled jobs stay cancelled, but a replay would run the succeeded ones again.")
	stop := c.showProgress(stream)
	c.options.Logger = c.app.newLogger()
	result, err := operation(ctx, from.store, to.store, stream, &c.options)
	stop()
	if errors.Is(err, context.Canceled) || errors.Is(err, rheo.ErrUnavailable) || errors.Is(err, rheo.ErrAmbiguous) {
		return withAdvice(err, "To continue, run the same command again.")
	}
	if err != nil && result.WaitingJobs > 0 {
		queue := findQueueOf(ctx, from.Stream(stream))
		return withAdvice(err, "To list the waiting jobs:\n  %s\nTo cancel them, so that only their members run:\n  %s",
			c.app.formatJobList(queue, "--status", string(jobs.Waiting)),
			c.app.formatCommand("jobs cancel", quoteWord(queue), "--status", string(jobs.Waiting)))
	}
	if err != nil {
		return err
	}
	return c.printResult(&copyResult{stream, cmp.Or(c.options.As, stream), !c.follow, result})
}

// showProgress shows a progress bar on a terminal, and otherwise prints a line periodically.
func (c *copyCommand) showProgress(stream string) (stop func()) {
	const (
		whole    = 1000
		interval = 5 * time.Second
	)
	var part atomic.Int64
	bar := c.app.showProgress("stream "+stream, whole, part.Load)
	stop = func() { bar.stop(); bar = nil }
	shownAt := time.Now()
	hasCaughtUp := false
	c.options.Progress = func(done, total int64) {
		part.Store(done * whole / max(total, 1))
		switch {
		case c.follow && done == total && !hasCaughtUp:
			stop()
			hasCaughtUp = true
			c.app.printNote("The copy has caught up at %s and is following the stream. To finish, stop your service, press Ctrl-C, and run "+
				"it without --follow.", countOf(done, "event"))
		case bar == nil && time.Since(shownAt) >= interval && (!hasCaughtUp || time.Since(shownAt) >= time.Minute):
			shownAt = time.Now()
			c.app.printNote("%s %s of %s", formatClock(shownAt), formatNumber(done), countOf(total, "event"))
		}
	}
	return stop
}

func (c *copyCommand) printResult(r *copyResult) error {
	counts := describeCounts(&r.Result)
	switch {
	case c.compare:
		return c.app.printResult(r, "stream %s and its copy %s are equal: %s", r.Stream, r.Target, counts)
	case c.follow:
		return c.app.printResult(r, "copied %s to stream %s; to finish, run it without --follow", counts, r.Target)
	}
	if err := c.app.printResult(r, "copied %s to stream %s; the copy is complete", counts, r.Target); err != nil {
		return err
	}
	target := app{storeFlag: cmp.Or(c.to, c.app.storeFlag)}
	c.app.printNote("After the move, delete the copy's progress records:\n  %s", target.formatCommand("stream delete", quoteWord(rheocopy.JournalName(r.Target))))
	return nil
}

// describeCounts returns "7 events", or "7 events, 2 groups and 1 dead letter".
func describeCounts(r *rheocopy.Result) string {
	texts := []string{countOf(r.Events, "event")}
	for _, count := range []struct {
		n     int64
		thing string
	}{{r.Scheduled, "scheduled event"}, {r.Erased, "erased ID"}, {r.Groups, "group"}, {r.DeadLetters, "dead letter"}} {
		if count.n > 0 {
			texts = append(texts, countOf(count.n, count.thing))
		}
	}
	return joinWithAnd(texts)
}
