package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/cmd/rheo/internal/records"
	"github.com/rheo-go/rheo/internal/times"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

const appendHelp = `Appends the content of FILE, or of standard input. An event's payload is:

  jsonl     each line, or each JSON value if it is indented
  json      each element of an array
  csv, tsv  each row, as an object whose fields are named by the header. Values
            are stored as text, except in the columns that you pass to --number.
            Spaces around an unquoted cell are removed

The input may be compressed with gzip. --id, --key, --type and --time give the
paths of these fields in the payload, such as properties.net or items.0.name. If
no payload has the path, nothing is appended.

Without --format, the format is detected. A file named .csv or .tsv is read as a
table, unless its lines are JSON objects or arrays. An array on a single line
becomes one event, unless your paths refer to its elements. For example,
[{"user":1},{"user":2}] becomes two events with --key user or --format json.

With --id, you can append the same input again with the same flags: an event
that is already in the stream is not stored twice.

A file is validated first, so an invalid line means that nothing is appended.
Events from a pipe are appended as they arrive, once every path has been seen
(and, for a table, after 20 rows). If a piped line is invalid, the earlier lines
stay in the stream, and the error says how many there are.

With --at or --delay, the events wait outside the stream until they are due.
"rheo scheduled" shows them.

To append whole events, as "rheo query --json" prints them, use "rheo import".`

type appendOptions struct {
	paths     fieldPaths
	format    records.Options
	batchSize int
	partition int // a partition number, or routeByKey
	at        time.Time
	delay     time.Duration
}

func (o *appendOptions) isScheduled() bool { return !o.at.IsZero() || o.delay > 0 }

type appender struct {
	appendOptions
	app    *app
	stream *rheo.Stream
	dryRun *rheo.Stream // validates events without storing them

	checked                 bool // the whole input was validated before the first append
	counter                 appendCounter
	read                    int64         // events appended so far, including duplicates
	last                    records.Place // the input position of the last appended event
	withoutKey, withoutType int64         // events whose line lacked the --key or --type path
	firstRecord             []byte
}

// appendResult is the --json output of append.
type appendResult struct {
	Stream      string `json:"stream"`
	Appended    int64  `json:"appended"`
	Duplicates  int64  `json:"duplicates"`
	Scheduled   int64  `json:"scheduled,omitzero"`
	Erased      int64  `json:"erased,omitzero"`
	WithoutKey  int64  `json:"without_key,omitzero"`
	WithoutType int64  `json:"without_type,omitzero"`
}

func (a *app) newAppendCommand() *cobra.Command {
	o := appendOptions{paths: fieldPaths{times: times.Reader{HasFlags: true}}}
	cmd := a.newCommand("append STREAM [FILE|-] [flags]", "Append events from JSON or CSV", cobra.RangeArgs(1, 2),
		func(ctx context.Context, args []string) error {
			switch {
			case !o.at.IsZero() && o.delay > 0:
				return usagef("use either --at or --delay")
			case o.paths.name != nil && !o.isScheduled():
				return usagef("--name needs --at or --delay")
			case o.partition != routeByKey && o.isScheduled():
				return usagef("--partition does not work with --at or --delay, because the key or the name determines the partition")
			}
			return a.withStore(ctx, func(c *connection) error {
				ap := a.newAppender(c.store, args[0])
				ap.appendOptions = o
				return ap.appendFile(ctx, inputName(args))
			})
		})
	cmd.Long = appendHelp
	cmd.Example = `  rheo append quakes earthquakes.ndjson --id id --key properties.net \
       --type properties.type --time properties.time
  rheo append orders orders.csv --id id --key customer --number total
  tail -f app.log | rheo append logs --id request_id`
	flags := cmd.Flags()
	flags.Var(&o.paths.id, "id", "path of the ID (default: a new ID for each event)")
	flags.Var(&o.paths.key, "key", "path of the key, which determines the partition")
	flags.Var(&o.paths.eventType, "type", "path of the type")
	flags.Var(&o.paths.time, "time", "path of the timestamp (default: now)")
	addChoice(cmd, &o.paths.times.Unit, "time-unit", []string{"s", "ms", "us", "ns"}, "unit of a numeric --time (default: s from 1e9, ms from 1e11)")
	addChoice(cmd, &o.paths.times.Order, "date-order", []string{"dmy", "mdy"}, "field order in a date such as 01/02/2026")
	flags.Var(textFlag{"TIME", func(s string) (err error) {
		o.at, err = times.Reader{}.ParseNear(s, time.Now(), true)
		return err
	}}, "at", "schedule the events for this time")
	flags.Var(durationFlag{&o.delay, time.Millisecond, store.MaxScheduleYears * 365 * day}, "delay", "schedule the events with this delay")
	flags.Var(&o.paths.name, "name", "path of a scheduled event's name (default: its ID)")
	addFormat(cmd, &o.format)
	addInt(cmd, &o.batchSize, "batch-size", defaultBatchSize, 1, store.MaxBatch, "how many events to append at once")
	addInt(cmd, &o.partition, "partition", routeByKey, 0, store.MaxPartitions-1, "append all events to this partition (default: by key)")
	flags.Lookup("partition").DefValue = ""
	return cmd
}

const (
	defaultBatchSize = 100
	maxBatchBytes    = 2 << 20
	routeByKey       = -1
)

func (a *app) newAppender(s rheo.Store, stream string) *appender {
	ap := &appender{app: a, appendOptions: appendOptions{batchSize: defaultBatchSize, partition: routeByKey}}
	ap.stream = rheo.New(s, &rheo.Options{Logger: a.newLogger(), Observer: &ap.counter}).Stream(stream)
	ap.dryRun = rheo.New(dryRunStore{Store: s}, nil).Stream(stream)
	return ap
}

// dryRunStore accepts events without storing them, so that we can run a client's validation on its own.
type dryRunStore struct {
	rheo.Store
	rheo.Scheduler // nil; the client calls only the methods below
}

func (dryRunStore) Schedule(context.Context, store.ScheduleRequest, []rheo.ScheduledEvent) error {
	return nil
}

func (dryRunStore) FindIDs(context.Context, string, map[int][]string) ([]rheo.Event, error) {
	return nil, nil
}

func (dryRunStore) Append(_ context.Context, _ store.AppendRequest, events []rheo.Event) ([]rheo.Event, int, error) {
	return events, 0, nil
}

// appendCounter is an observer that counts appended events and duplicates.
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
	defer ap.noteWholeEvents(file)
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
	return ap.printResult()
}

// noteWholeEvents points to import if the input consists of whole events. It is only a note, because a script may well
// want them as payloads, for example to archive them.
func (ap *appender) noteWholeEvents(file string) {
	var fields map[string]json.RawMessage
	if json.Unmarshal(ap.firstRecord, &fields) != nil {
		return
	}
	for _, name := range []string{"id", "stream", "sequence", "payload"} {
		if fields[name] == nil {
			return
		}
	}
	ap.app.printNote(`The input looks like the output of "rheo query --json". The append command makes each whole line the payload of a new event.`)
	args := []string{ap.stream.Name()}
	if file != "-" {
		args = append(args, file)
	}
	ap.app.suggest("To keep each event's own payload and metadata, give it an ID that the stream does not have yet, and import it", "import", args)
}

func (ap *appender) printResult() error {
	r := appendResult{
		Stream: ap.stream.Name(), Appended: ap.counter.appended.Load(), Duplicates: ap.counter.duplicates.Load(),
		WithoutKey: ap.withoutKey, WithoutType: ap.withoutType,
	}
	text := fmt.Sprintf("appended %s to stream %s", countOf(r.Appended, "event"), r.Stream)
	if ap.isScheduled() {
		r.Scheduled = ap.read - r.Duplicates
		text = fmt.Sprintf("scheduled %s in stream %s", countOf(r.Scheduled, "event"), r.Stream)
	}
	text += fmt.Sprintf("; %s were there already", formatNumber(r.Duplicates))
	if r.WithoutKey > 0 {
		text += fmt.Sprintf("; %s without a key", countOf(r.WithoutKey, "event"))
	}
	if r.WithoutType > 0 {
		text += fmt.Sprintf("; %s without a type", countOf(r.WithoutType, "event"))
	}
	return ap.app.printResult(r, "%s", text)
}

func (ap *appender) newReader(in *input) *records.Reader {
	o := ap.format
	o.Name = in.name
	o.MaxBytes = maxLine
	ap.paths.isExact = nil
	if !ap.paths.isEmpty() {
		o.HasFields = ap.paths.hasAny
	}
	return records.NewReader(in, o)
}

// checkLines validates a whole file without appending anything.
func (ap *appender) checkLines(ctx context.Context, in *input) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	bar := ap.app.showProgress("checking "+in.name, in.size, in.read.Load)
	defer bar.stop()
	search := newPathSearch(&ap.paths)
	for r := range readAhead(ctx, ap.newReader(in).Next) {
		if _, err := ap.newEvent(ctx, r); err != nil {
			return fmt.Errorf("%s: %w; nothing was appended", in.formatPlace(r.Place), err)
		}
		search.add(r.Record)
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err := search.checkFound(); err != nil {
		return fmt.Errorf("%s: %w; nothing was appended", in.name, err)
	}
	ap.checked = true
	return nil
}

// newEvent converts a record to an event, and validates it unless checkLines already has.
func (ap *appender) newEvent(ctx context.Context, r readResult) (rheo.ScheduledEvent, error) {
	if r.err != nil {
		return rheo.ScheduledEvent{}, r.err
	}
	if ap.firstRecord == nil {
		ap.firstRecord = r.JSON
	}
	e, err := ap.paths.newEvent(r.JSON)
	if err == nil && !ap.checked {
		err = ap.appendEvents(ctx, ap.dryRun, e)
	}
	if len(r.JSON) > maxPayload && r.JSON[0] == '[' && r.Element == 0 && err != nil {
		err = fmt.Errorf("%w; for one event per element, add --format json", err)
	}
	return e, err
}

// appendEvents strips the stream's name from errors, because the caller names the input line instead.
func (ap *appender) appendEvents(ctx context.Context, to *rheo.Stream, batch ...rheo.ScheduledEvent) (err error) {
	events := make([]rheo.Event, len(batch))
	for i := range batch {
		events[i] = batch[i].Event
	}
	switch {
	case ap.isScheduled():
		err = ap.scheduleEvents(ctx, to, batch)
	case ap.partition == routeByKey:
		_, err = to.Append(ctx, events...)
	default:
		_, err = to.AppendTo(ctx, ap.partition, events...)
	}
	if inner := errors.Unwrap(err); inner != nil {
		return inner
	}
	return err
}

func (ap *appender) scheduleEvents(ctx context.Context, to *rheo.Stream, events []rheo.ScheduledEvent) error {
	at := cmp.Or(ap.at, time.Now().Add(ap.delay))
	for i := range events {
		events[i].At = at
	}
	scheduled, err := to.Schedule(ctx, events...)
	for i := range scheduled {
		if err == nil && scheduled[i].Sequence != 0 {
			ap.counter.duplicates.Add(1)
		}
	}
	return err
}

func (ap *appender) appendLines(ctx context.Context, in *input) error {
	reader := ap.newReader(in)
	next := reader.Next
	if !ap.checked {
		buffered := ap.app.bufferRecords(next, newPathSearch(&ap.paths))
		defer buffered.close()
		next = buffered.next
	}
	bar := ap.app.showProgress("appending "+in.name, in.size, in.read.Load)
	err := ap.appendRecords(ctx, in, next)
	bar.stop()
	if err != nil {
		return err
	}
	for _, note := range reader.Notes() {
		ap.app.printNote("%s", note)
	}
	return nil
}

func (ap *appender) appendRecords(ctx context.Context, in *input, next func() (records.Record, error)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := readAhead(ctx, next)
	for {
		b := ap.collectBatch(ctx, results)
		if ctx.Err() != nil {
			return fmt.Errorf("%w; %s", context.Cause(ctx), ap.describeProgress(nil))
		}
		if len(b.events) > 0 {
			// Finish this batch even after Ctrl-C, so that we can tell the user exactly what was appended.
			if err := ap.appendEvents(context.WithoutCancel(ctx), ap.stream, b.events...); err != nil {
				return fmt.Errorf("%s:%d-%d: %w; %s", in.name, b.first.Line, b.last.Line, err, ap.describeProgress(err))
			}
			ap.countBatch(&b)
		}
		if b.wrong != nil {
			return fmt.Errorf("%s: %w; %s", in.formatPlace(b.wrongPlace), b.wrong, ap.describeProgress(nil))
		}
		if b.isLast {
			return nil
		}
	}
}

func (ap *appender) countBatch(b *lineBatch) {
	ap.read += int64(len(b.events))
	ap.last = b.last
	for i := range b.events {
		if ap.paths.key != nil && b.events[i].Key == "" {
			ap.withoutKey++
		}
		if ap.paths.eventType != nil && b.events[i].Type == "" {
			ap.withoutType++
		}
	}
}

// lineBatch holds the events for one append, and the reason why the batch ended.
type lineBatch struct {
	events      []rheo.ScheduledEvent
	first, last records.Place
	wrongPlace  records.Place // the invalid line that ended the batch, if any
	wrong       error         // that line's error
	isLast      bool          // the input has ended
}

// batchWait is how long a batch waits for more events from a pipe.
const batchWait = 50 * time.Millisecond

func (ap *appender) collectBatch(ctx context.Context, results <-chan readResult) (b lineBatch) {
	var due <-chan time.Time
	for size := 0; len(b.events) < ap.batchSize && size < maxBatchBytes; {
		select {
		case r, ok := <-results:
			if !ok {
				b.isLast = true
				return b
			}
			e, err := ap.newEvent(ctx, r)
			if err != nil {
				b.wrongPlace = r.Place
				b.wrong = err
				return b
			}
			if b.events == nil {
				b.first = r.Place
				due = time.After(batchWait)
				b.events = make([]rheo.ScheduledEvent, 0, ap.batchSize)
			}
			b.events = append(b.events, e)
			b.last = r.Place
			size += len(r.JSON)
		case <-due:
			return b
		case <-ctx.Done():
			return b
		}
	}
	return b
}

// describeProgress says what was appended before a failure, and how to continue.
func (ap *appender) describeProgress(failure error) string {
	// Some stores write one partition at a time, so part of the failed batch may have been appended.
	isUnsure := errors.Is(failure, rheo.ErrAmbiguous) || ap.counter.appended.Load()+ap.counter.duplicates.Load() > ap.read
	var texts []string
	if ap.read > 0 {
		texts = append(texts, fmt.Sprintf("everything up to %v is in the stream (%s)", ap.last, countOf(ap.read, "event")))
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
		texts = append(texts, fmt.Sprintf("continue with %v (without --id, repeating a line appends it again)", ap.last.Next()))
	}
	return strings.Join(texts, "; ")
}
