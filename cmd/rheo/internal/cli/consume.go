package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

const consumeHelp = `Prints the events of a group as JSON, one per line. An event is finished
when it is printed. Several processes can run the same group and share its
events. If one of them is killed, the others get its events after about 15
seconds.

With --exec, a shell runs COMMAND for each event instead. The payload is on
standard input, and the other fields are in these environment variables:
  RHEO_ID  RHEO_STREAM  RHEO_GROUP  RHEO_PARTITION  RHEO_SEQUENCE  RHEO_KEY
  RHEO_TYPE  RHEO_TIMESTAMP  RHEO_METADATA (JSON)  RHEO_ATTEMPT  RHEO_LAST_ERROR
The exit code of the command decides what happens next:
  0      the event is finished
  65     the event is rejected: it becomes a dead letter at once, or is retried
         if the group has --strict-order
  other  the event is retried later, according to the group's retry policy

With --batch-size, the command gets up to N events at once: standard input has
each event as a line of JSON, and the exit code applies to all of them.

With --webhook, each event is posted to URL as JSON, signed as Standard Webhooks
specifies. RHEO_WEBHOOK_SECRET holds the secret. The response status decides:
  2xx    the event is finished
  4xx    the event is rejected, except for 401 403 404 405 407 408 409 410 421
         423 425 and 429
  other  the event is retried later
After 410, 429 or Retry-After, all events wait without using up an attempt.

With --drain, it handles the events that are due now, applies retention, and
exits. It does not wait for a later retry, a paused key or a slow rate, so it
suits a cron job. --until-empty waits for all of these. Give the job a
--drain-timeout so that events whose commands hang are handled last in later
runs. With --fail-on-error, the exit code is 1 if an event has failed.

Ctrl-C stops fetching events and waits for running commands. A second
Ctrl-C stops everything immediately.`

type consumeOptions struct {
	exec         string
	webhookURL   string
	webhook      rheo.Handler
	limit        int
	untilEmpty   bool
	drain        bool
	drainTimeout time.Duration
	failOnError  bool
	consumer     rheo.ConsumerOptions
}

func (a *app) newConsumeCommand() *cobra.Command {
	var o consumeOptions
	cmd := a.newCommand("consume STREAM GROUP [flags]", "Deliver a group's events to a command, a URL or stdout", cobra.ExactArgs(2),
		func(ctx context.Context, args []string) error {
			if err := o.checkFlags(); err != nil {
				return err
			}
			if err := o.prepareWebhook(a.newLogger()); err != nil {
				return err
			}
			a.logLevel = slog.LevelInfo // also log an event's first failure
			return a.withStore(ctx, func(c *connection) error {
				return a.runConsumer(ctx, c.Stream(args[0]).Group(args[1]), o)
			})
		})
	cmd.Long = consumeHelp
	cmd.Example = `  rheo consume quakes archive --until-empty > archive.ndjson
  rheo consume quakes alarms --exec 'python3 alarm.py'
  rheo consume orders billing --drain --fail-on-error --exec ./bill.sh
  rheo consume orders billing --webhook http://localhost:8000/events`
	flags := cmd.Flags()
	flags.StringVar(&o.exec, "exec", "", "run this `COMMAND` for each event")
	flags.StringVar(&o.webhookURL, "webhook", "", "post each event to this `URL`")
	flags.BoolVar(&o.untilEmpty, "until-empty", false, "stop when the group has finished all events")
	flags.BoolVar(&o.drain, "drain", false, "handle the events that are due now, and stop")
	flags.Var(durationFlag{&o.drainTimeout, time.Millisecond, noStopTimeout}, "drain-timeout",
		"with --drain, start no new event after this time (default: no limit)")
	flags.Var(durationFlag{&o.consumer.DrainWait, time.Millisecond, noStopTimeout}, "drain-wait",
		"with --drain, wait this long for a rate limit or throttle (default 3s)")
	flags.BoolVar(&o.failOnError, "fail-on-error", false, "with --drain, exit with 1 if an event has failed")
	addInt(cmd, &o.limit, "limit", 0, 1, math.MaxInt, "stop after this many events")
	addInt(cmd, &o.consumer.Concurrency, "concurrency", 1, 1, store.MaxBatch, "how many events to handle at the same time")
	cmd.Flags().Float64Var(&o.consumer.RateLimit, "rate-limit", 0, "handle at most `N` events per second (default no limit)")
	addInt(cmd, &o.consumer.BatchSize, "batch-size", 0, 1, store.MaxBatch, "with --exec, run the command for up to this many events at once")
	addInt(cmd, &o.consumer.MaxInFlight, "max-in-flight", 0, 1, 2*store.MaxBatch,
		"how many events to prefetch at most (default 100, or fewer with --exec)")
	flags.Var(durationFlag{&o.consumer.HandlerTimeout, time.Millisecond, noStopTimeout}, "timeout",
		"cancel commands and requests that take longer, and retry their events (default 15m; 30s with --webhook)")
	flags.Var(durationFlag{&o.consumer.StopTimeout, time.Millisecond, noStopTimeout}, "stop-timeout",
		"after Ctrl-C or --drain-timeout, kill commands that run longer (default: wait; 20s with --drain-timeout)")
	addInts(cmd, &o.consumer.Partitions, "partitions", nil, 0, store.MaxPartitions-1, "only events of these partitions (default all)")
	flags.StringVar(&a.processName, "process-name", "", "the `NAME` of the consumer (default: machine and process ID)")
	flags.Var(durationFlag{&o.consumer.LeaseDuration, 10 * time.Millisecond, time.Hour}, "lease-duration",
		"how soon others take over this process's events if it is killed (default 15s)")
	// An empty --exec or --webhook would otherwise print the events and acknowledge them.
	return a.refuseEmptyFlags(cmd)
}

// noStopTimeout effectively means no timeout. A second Ctrl-C still kills a hanging command.
const noStopTimeout = 365 * 24 * time.Hour

// These causes stop the consumer without failing the command.
var (
	errLimitReached = errors.New("the limit is reached")
	errAllFinished  = errors.New("the group has finished all events")
	errDrained      = errors.New("no more events are due")
)

type consumption struct {
	app     *app
	options consumeOptions
	stop    context.CancelCauseFunc

	begun                                 atomic.Int64
	acknowledged, failed, rejected, tried atomic.Int64
	released                              atomic.Int64 // events that were released, for example after HTTP 429
}

func (a *app) runConsumer(ctx context.Context, group *rheo.Group, o consumeOptions) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	c := &consumption{app: a, options: o.withDefaults(), stop: stop}
	consumer := rheo.NewConsumer(group, c.handleEvent, &c.options.consumer)
	if o.consumer.BatchSize > 0 {
		consumer = rheo.NewBatchConsumer(group, c.handleBatch, &c.options.consumer)
	}
	defer keepPipeErrors()()
	var watcher sync.WaitGroup
	if o.untilEmpty {
		watcher.Go(func() {
			if c.waitUntilFinished(ctx, group, consumer) {
				stop(errAllFinished)
			}
		})
	}
	cancelNote := context.AfterFunc(ctx, func() { c.explainWait(ctx, consumer) })
	drained, err := c.runOrDrain(ctx, consumer)
	cancelNote()
	stop(nil)
	watcher.Wait()
	if err != nil {
		return err
	}
	c.printSummary(drained.Waiting)
	if o.failOnError && drained.Failed > 0 {
		return fmt.Errorf("%s failed; the last error: %q", countOf(drained.Failed, "event"), drained.LastError)
	}
	return c.checkCause(context.Cause(ctx))
}

// runOrDrain runs the consumer. The result is empty unless --drain was given.
func (c *consumption) runOrDrain(ctx context.Context, consumer *rheo.Consumer) (rheo.DrainResult, error) {
	if !c.options.drain {
		return rheo.DrainResult{}, consumer.Run(ctx)
	}
	timed := ctx
	if c.options.drainTimeout > 0 {
		var cancel context.CancelFunc
		timed, cancel = context.WithTimeout(ctx, c.options.drainTimeout)
		defer cancel()
	}
	result, err := consumer.Drain(timed)
	if err == nil && result.Interrupted && ctx.Err() == nil {
		c.app.printNote("--drain-timeout has expired; the next run continues")
	}
	c.stop(errDrained) // doesn't override an earlier cause, such as Ctrl-C
	return result, err
}

func (o *consumeOptions) checkFlags() error {
	c := &o.consumer
	switch {
	case c.BatchSize > 0 && (o.exec == "" || o.limit > 0):
		return usagef("--batch-size works with --exec, and not with --limit")
	case o.drain && o.untilEmpty:
		return usagef("use --drain or --until-empty, not both")
	case !o.drain && (o.drainTimeout > 0 || c.DrainWait > 0 || o.failOnError):
		return usagef("--drain-timeout, --drain-wait and --fail-on-error need --drain")
	case o.exec != "" && o.webhookURL != "":
		return usagef("use --exec or --webhook, not both")
	case c.MaxInFlight > 0 && c.MaxInFlight < max(c.Concurrency, c.BatchSize):
		return usagef("--max-in-flight is %d, must be at least --concurrency and --batch-size", c.MaxInFlight)
	}
	return nil
}

func (o consumeOptions) withDefaults() consumeOptions {
	const defaultMaxInFlight = 100
	c := &o.consumer
	if c.MaxInFlight == 0 {
		c.MaxInFlight = max(defaultMaxInFlight, c.Concurrency)
		if o.exec != "" {
			c.MaxInFlight = min(2*c.Concurrency*max(c.BatchSize, 1), 2*store.MaxBatch)
		}
		if o.limit > 0 {
			c.MaxInFlight = max(min(c.MaxInFlight, o.limit), c.Concurrency)
		}
	}
	if c.StopTimeout == 0 && o.drainTimeout == 0 {
		c.StopTimeout = noStopTimeout
	}
	return o
}

func (c *consumption) handleEvent(ctx context.Context, d *rheo.Delivery) error {
	n := c.begun.Add(1)
	switch {
	case c.options.limit > 0 && n > int64(c.options.limit):
		return rheo.Release(0)
	case n == int64(c.options.limit):
		c.stop(errLimitReached)
	}
	if c.options.webhook != nil {
		return c.countOutcome(c.options.webhook(ctx, d), d)
	}
	if c.options.exec != "" {
		return c.countOutcome(c.runCommand(ctx, d.Payload, describeDelivery(d)), d)
	}
	return c.printEvent(d)
}

func (c *consumption) handleBatch(ctx context.Context, batch []*rheo.Delivery) error {
	var lines bytes.Buffer
	for _, d := range batch {
		if err := writeJSON(&lines, d.Event); err != nil {
			return err
		}
	}
	environment := []string{"RHEO_STREAM=" + batch[0].Stream, "RHEO_GROUP=" + batch[0].Group}
	return c.countOutcome(c.runCommand(ctx, lines.Bytes(), environment), batch...)
}

// printEvent prints the event. If stdout is broken, it stops the consumer and releases the event for another one.
func (c *consumption) printEvent(d *rheo.Delivery) error {
	var line bytes.Buffer
	if err := writeJSON(&line, d.Event); err != nil {
		return c.countOutcome(err, d)
	}
	if _, err := c.app.stdout.Write(line.Bytes()); err != nil {
		c.stop(outputError(err))
		return rheo.Release(0)
	}
	return c.countOutcome(nil, d)
}

// countOutcome updates the counters and returns err unchanged.
func (c *consumption) countOutcome(err error, deliveries ...*rheo.Delivery) error {
	outcome := &c.failed
	switch {
	case err == nil:
		outcome = &c.acknowledged
	case isRejection(err), isWebhookRejection(err):
		outcome = &c.rejected
	case isRelease(err):
		c.released.Add(int64(len(deliveries)))
		return err
	}
	outcome.Add(int64(len(deliveries)))
	for _, d := range deliveries {
		if d.Attempt > 1 {
			c.tried.Add(1)
		}
	}
	return err
}

// explainWait tells the user why the process hasn't exited yet after Ctrl-C.
func (c *consumption) explainWait(ctx context.Context, consumer *rheo.Consumer) {
	if n := consumer.Health().InFlight; n > 0 && errors.Is(context.Cause(ctx), errInterrupted) && c.options.exec != "" {
		fmt.Fprintln(c.app.stderr, "waiting for running commands; press Ctrl-C again to kill them")
	}
}

func (c *consumption) printSummary(waiting int64) {
	acknowledged := c.acknowledged.Load()
	failed := c.failed.Load()
	rejected := c.rejected.Load()
	text := fmt.Sprintf("handled %s: %s acknowledged, %s failed, %s rejected",
		countOf(acknowledged+failed+rejected, "event"), formatNumber(acknowledged), formatNumber(failed), formatNumber(rejected))
	if n := c.released.Load(); n > 0 {
		text += fmt.Sprintf("; %s had to wait for the service", formatNumber(n))
	}
	if n := c.tried.Load(); n > 0 {
		text += fmt.Sprintf("; %s had failed before", formatNumber(n))
	}
	if waiting > 0 {
		text += fmt.Sprintf("; %s still waiting", formatNumber(waiting))
	}
	c.app.printNote("%s", text)
	if failed+rejected > 0 {
		c.app.suggest("to see what happened to the events that failed", "group info", c.app.args)
	}
}

// checkCause returns an error if the consumer stopped before completing what the user asked for.
func (c *consumption) checkCause(cause error) error {
	switch {
	case errors.Is(cause, errLimitReached), errors.Is(cause, errAllFinished), errors.Is(cause, errDrained):
		return nil
	case errors.Is(cause, errInterrupted), errors.Is(cause, context.Canceled), errors.Is(cause, context.DeadlineExceeded):
		if c.options.untilEmpty || c.options.drain || c.options.limit > 0 {
			return fmt.Errorf("%w before all was done; the next consumer of the group continues", cause)
		}
		return nil
	}
	return cause
}

// keepPipeErrors makes a write to a closed pipe return an error. By default SIGPIPE would kill the process, and its
// events would stay leased until the leases expire.
func keepPipeErrors() (stop func()) {
	ignored := make(chan os.Signal, 1)
	signal.Notify(ignored, syscall.SIGPIPE)
	return func() { signal.Stop(ignored) }
}
