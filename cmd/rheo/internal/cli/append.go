package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

const appendHelp = `Appends one event for each line of FILE, or of standard input. Each line is a
JSON value, and becomes the payload. --id, --key, --type and --time say where
the line has these fields, for example at properties.net or items.0.name.

With --id, you can append the same lines again with the same flags: an event
that the stream has already is not stored twice.

A file is checked before the first event is appended. If a line is wrong,
nothing is appended. Events from a pipe are appended as they come. If a line is
wrong, those before it are in the stream, and the message says how many.`

// appender appends events from lines of JSON.
type appender struct {
	app       *app
	stream    *rheo.Stream // stores events
	dryRun    *rheo.Stream // checks events and stores nothing
	paths     fieldPaths
	batchSize int
	partition int // -1 if the key decides

	checked bool // all lines were checked before the first append
	counter appendCounter
	read    int64 // events that were appended, or were in the stream already
	last    int   // their last line
}

// appendResult is what append prints with --json.
type appendResult struct {
	Stream     string `json:"stream"`
	Appended   int64  `json:"appended"`
	Duplicates int64  `json:"duplicates"`
}

func (a *app) newAppendCommand() *cobra.Command {
	var paths fieldPaths
	var batchSize, partition int
	cmd := a.newCommand("append STREAM [FILE|-] [flags]", "Append events from lines of JSON", cobra.RangeArgs(1, 2),
		func(ctx context.Context, args []string) error {
			return a.withStore(ctx, func(c *connection) error {
				ap := a.newAppender(c.store, args[0])
				ap.paths, ap.batchSize, ap.partition = paths, batchSize, partition
				return ap.appendFile(ctx, inputName(args))
			})
		})
	cmd.Long = appendHelp
	cmd.Example = `  rheo append quakes earthquakes.ndjson --id id --key properties.net \
       --type properties.type --time properties.time
  tail -f app.log | rheo append logs --id request_id`
	cmd.Flags().Var(&paths.id, "id", "where the ID is (default: a new ID for each event)")
	cmd.Flags().Var(&paths.key, "key", "where the key is; it decides about the partition")
	cmd.Flags().Var(&paths.eventType, "type", "where the type is")
	cmd.Flags().Var(&paths.time, "time", "where the time is (default: now)")
	paths.times.hasFlags = true
	addChoice(cmd, &paths.times.unit, "time-unit", []string{"s", "ms", "us", "ns"}, "what a number at --time counts since 1970 (default: s from 1e9 on, ms from 1e11 on)")
	addChoice(cmd, &paths.times.order, "date-order", []string{"dmy", "mdy"}, "whether a date such as 01/02/2026 begins with the day or the month")
	addInt(cmd, &batchSize, "batch-size", defaultBatchSize, 1, store.MaxBatch, "how many events to append at once")
	addInt(cmd, &partition, "partition", routeByKey, 0, store.MaxPartitions-1, "append all events to this partition (default: by key)")
	cmd.Flags().Lookup("partition").DefValue = ""
	return cmd
}

const (
	defaultBatchSize = 100
	routeByKey       = -1 // in place of a partition
)

func (a *app) newAppender(s rheo.Store, stream string) *appender {
	ap := &appender{app: a, batchSize: defaultBatchSize, partition: routeByKey}
	ap.stream = rheo.New(s, &rheo.Options{Logger: a.newLogger(), Observer: &ap.counter}).Stream(stream)
	ap.dryRun = rheo.New(dryRunStore{s}, nil).Stream(stream)
	return ap
}

// dryRunStore accepts events and does not store them. So a client with this store only checks events.
type dryRunStore struct{ rheo.Store }

func (dryRunStore) Append(_ context.Context, _ store.AppendRequest, events []rheo.Event) ([]rheo.Event, int, error) {
	return events, 0, nil
}

// appendCounter counts what a client has appended.
type appendCounter struct{ appended, duplicates atomic.Int64 }

func (*appendCounter) Start(ctx context.Context, _ observe.Operation) context.Context { return ctx }

func (c *appendCounter) End(_ context.Context, operation observe.Operation, result observe.Result) {
	if operation.Name == observe.OperationAppend {
		c.appended.Add(int64(result.Count))
		c.duplicates.Add(int64(result.Duplicates))
	}
}

func (*appendCounter) Notice(context.Context, observe.Notice) {}

func (ap *appender) appendFile(ctx context.Context, file string) (err error) {
	if _, err := ap.stream.Info(ctx); err != nil {
		return err
	}
	in, err := ap.app.openInput(file)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, in.close()) }()
	if in.file != nil {
		start, err := in.file.Seek(0, io.SeekCurrent)
		if err != nil {
			return err
		}
		if err := ap.checkLines(ctx, in); err != nil {
			return err
		}
		if err := in.rewind(start); err != nil {
			return err
		}
	}
	if err := ap.appendLines(ctx, in); err != nil {
		return err
	}
	r := ap.countEvents()
	return ap.app.printResult(r, "appended %s to stream %s; %s were there already",
		countOf(r.Appended, "event"), r.Stream, formatNumber(r.Duplicates))
}

func (ap *appender) countEvents() appendResult {
	return appendResult{ap.stream.Name(), ap.counter.appended.Load(), ap.counter.duplicates.Load()}
}

// checkLines reads a whole file and appends nothing.
func (ap *appender) checkLines(ctx context.Context, in *input) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	bar := ap.app.showProgress("checking "+in.name, in.size, in.read.Load)
	defer bar.stop()
	for l := range in.readLines(ctx) {
		if _, err := ap.newEvent(ctx, l); err != nil {
			return fmt.Errorf("%s:%d: %w; nothing was appended", in.name, l.number, err)
		}
	}
	ap.checked = true
	return context.Cause(ctx)
}

// newEvent returns the event for a line, or what is wrong with it.
func (ap *appender) newEvent(ctx context.Context, l line) (rheo.Event, error) {
	if l.err != nil {
		return rheo.Event{}, l.err
	}
	e, err := ap.paths.newEvent(l.text)
	if err == nil && !ap.checked {
		err = ap.appendEvents(ctx, ap.dryRun, e)
	}
	return e, err
}

// appendEvents returns errors without the name of the stream, because the message names the line.
func (ap *appender) appendEvents(ctx context.Context, to *rheo.Stream, events ...rheo.Event) error {
	var err error
	if ap.partition == routeByKey {
		_, err = to.Append(ctx, events...)
	} else {
		_, err = to.AppendTo(ctx, ap.partition, events...)
	}
	if inner := errors.Unwrap(err); inner != nil {
		return inner
	}
	return err
}

func (ap *appender) appendLines(ctx context.Context, in *input) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	bar := ap.app.showProgress("appending "+in.name, in.size, in.read.Load)
	defer bar.stop()
	lines := in.readLines(ctx)
	for {
		b := ap.collectBatch(ctx, lines)
		if ctx.Err() != nil {
			return fmt.Errorf("%w; %s", context.Cause(ctx), ap.describeProgress(nil))
		}
		if len(b.events) > 0 {
			// After a Ctrl-C, finish this batch, so that the message can say what is in the stream.
			if err := ap.appendEvents(context.WithoutCancel(ctx), ap.stream, b.events...); err != nil {
				return fmt.Errorf("%s:%d-%d: %w; %s", in.name, b.first, b.last, err, ap.describeProgress(err))
			}
			ap.read, ap.last = ap.read+int64(len(b.events)), b.last
		}
		if b.wrong != nil {
			return fmt.Errorf("%s:%d: %w; %s", in.name, b.wrongLine, b.wrong, ap.describeProgress(nil))
		}
		if b.isLast {
			return nil
		}
	}
}

// lineBatch is what one append stores, and why no line was added to it.
type lineBatch struct {
	events      []rheo.Event
	first, last int   // their lines
	wrongLine   int   // the line after them, if it is wrong
	wrong       error // what is wrong with it
	isLast      bool  // the input has ended
}

// batchWait is how long a batch waits for more events from a pipe.
const batchWait = 50 * time.Millisecond

func (ap *appender) collectBatch(ctx context.Context, lines <-chan line) (b lineBatch) {
	var due <-chan time.Time
	for len(b.events) < ap.batchSize {
		select {
		case l, ok := <-lines:
			if !ok {
				b.isLast = true
				return b
			}
			e, err := ap.newEvent(ctx, l)
			if err != nil {
				b.wrongLine, b.wrong = l.number, err
				return b
			}
			if b.events == nil {
				b.first, due = l.number, time.After(batchWait)
				b.events = make([]rheo.Event, 0, ap.batchSize)
			}
			b.events, b.last = append(b.events, e), l.number
		case <-due:
			return b
		case <-ctx.Done():
			return b
		}
	}
	return b
}

// describeProgress says what is in the stream if the append stops before the end, and how to continue.
func (ap *appender) describeProgress(failure error) string {
	r := ap.countEvents()
	// Some stores write one partition after the other, so a part of the last batch may be in the stream.
	isUnsure := errors.Is(failure, rheo.ErrAmbiguous) || r.Appended+r.Duplicates > ap.read
	var texts []string
	if ap.read > 0 {
		texts = append(texts, fmt.Sprintf("everything up to line %d is in the stream (%s)", ap.last, countOf(ap.read, "event")))
	}
	if isUnsure {
		texts = append(texts, "some events of the lines that failed may be in the stream")
	}
	switch {
	case len(texts) == 0:
		return "nothing was appended"
	case ap.paths.id != nil:
		texts = append(texts, "you can append all lines again, because they have IDs")
	case isUnsure:
		texts = append(texts, "without --id, repeating a line may append it again")
	default:
		texts = append(texts, fmt.Sprintf("continue with line %d (without --id, repeating a line appends it again)", ap.last+1))
	}
	return strings.Join(texts, "; ")
}
