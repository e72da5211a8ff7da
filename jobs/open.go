package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
)

const defaultGroup = "workers"

// Open returns the queue with the given name, and creates whatever it needs. Call it at startup in every process that
// inserts or runs jobs; it is safe for many processes to do so at once. The transactor must be on the store's database,
// which is PostgreSQL, MySQL, MariaDB or SQLite. Open needs a free connection, so don't call it inside a transaction.
//
// The queue is a stream with that name, and an unordered group named "workers". Apart from [Options].MaxAge, Open changes no
// setting of a stream or group that exists, and if the stream already has its jobs in another group, Open uses that one.
// If the queue has its jobs in another table than the options name, Open returns [rheo.ErrConflict].
//
// Beyond what it does for a table from [New], [Table.Run] then does the following:
//
//   - It removes the jobs that finished longer ago than the queue's MaxAge. A job stays while its event is in the log or
//     its batch's last job needs it, and a failed job stays until you discard its dead letter.
//   - It runs the jobs of every priority that the queue has, even one that only another process has asked for.
func Open[X any](ctx context.Context, client *rheo.Client, txs rheo.Transactor[X], name string, options *Options) (*Table[X], error) {
	t, err := open(ctx, client, txs, name, options)
	return t, wrapError(fmt.Sprintf("open the queue %.300q", name), err)
}

func open[X any](ctx context.Context, client *rheo.Client, txs rheo.Transactor[X], name string, options *Options) (*Table[X], error) {
	if client == nil || txs == nil {
		return nil, fmt.Errorf("%w: Open needs a client and a transactor, but one of them is nil", rheo.ErrInvalid)
	}
	if !utf8.ValidString(name) || strings.ContainsRune(name, 0) { // PostgreSQL can't even look for such a name
		return nil, errkind.Invalidf("stream name", "must be printable characters")
	}
	for _, priority := range options.listPriorities() {
		if !slices.Contains(priorities, priority) {
			return nil, errkind.Invalidf("Options.Priorities", "has %q, must have only jobs.High, jobs.Normal and jobs.Low", priority)
		}
	}
	described, table, err := locateTable(ctx, client, txs, options.tableName())
	if err != nil {
		return nil, err
	}
	found, err := findQueue(ctx, described.Pool, name, table)
	if err == nil && found.streams[name] == nil {
		_, err = createStream(ctx, client, name, &rheo.StreamConfig{MaxAge: changes.DefaultQueueMaxAge})
	}
	if err != nil {
		return nil, err
	}
	table, err = ensureTable(ctx, client, described, table)
	if err != nil {
		return nil, err
	}
	if !found.isRecorded || found.streams[name] == nil {
		// The record comes after the table, so that a queue isn't tied to a table that can't be created. If processes
		// name different tables, the first record wins.
		err = described.Pool.RecordFirstQueue(ctx, name, jobtable.Queue{Name: table.Name, Group: found.group})
		if err == nil || errors.Is(err, rheo.ErrRefused) { // as in refreshStream
			found, err = findQueue(ctx, described.Pool, name, table)
		}
		if err != nil {
			return nil, err
		}
	}
	own := newClass(described, client.Stream(name).Group(found.group))
	own.table = table
	t := newTable(own, txs)
	t.queue.isFromOpen = true
	for _, priority := range []Priority{High, Low} {
		class := own.newPriorityClass(priority)
		class.isDeclared = slices.Contains(options.listPriorities(), priority)
		t.queue.byPriority[priority] = class
	}
	if err := t.queue.setUpClasses(ctx, found.streams); err != nil {
		return nil, err
	}
	if err := t.queue.setRetention(ctx, found.streams, options.maxAge()); err != nil {
		return nil, err
	}
	return t, nil
}

// setRetention sends no statement if all streams had the wanted age when Open read them, and the priorities were following the queue.
func (q *queue) setRetention(ctx context.Context, streams map[string]*jobtable.Stream, maxAge time.Duration) (err error) {
	own := q.byPriority[Normal].stream
	stored := streams[own.Name()]
	mayDiffer := func(c *class) bool {
		stream := cmp.Or(c.known.Load(), streams[c.stream.Name()])
		return c.classOf != "" && stream != nil && (stream.MaxAge != stored.MaxAge || !stream.Inherits)
	}
	// The default age has to be chosen too, so that it no longer gives way.
	if maxAge != 0 && (stored.MaxAge != max(maxAge, 0) || maxAge == changes.DefaultQueueMaxAge) {
		_, err = own.Client().EnsureStream(ctx, own.Name(), &rheo.StreamConfig{MaxAge: maxAge})
	} else if slices.ContainsFunc(q.list(), mayDiffer) {
		err = rheohook.Jobs.PassOnLimits(own, ctx)
	}
	if errors.Is(err, rheo.ErrRefused) { // as in refreshStream
		return nil
	}
	return err
}

// foundQueue is what the store has of a queue.
type foundQueue struct {
	streams    map[string]*jobtable.Stream // those that exist, by name
	group      string
	isRecorded bool // one of the streams records the table for the group
}

// findQueue refuses a table if the queue records only others, because its workers would never see what is inserted or
// cancelled there.
func findQueue(ctx context.Context, pool jobtable.Pool, name string, table *jobtable.Table) (found foundQueue, err error) {
	names := jobtable.ListStreamNames(name)
	found.streams, err = pool.FindStreams(ctx, names...)
	if err != nil {
		return found, err
	}
	var records []jobtable.Queue
	for _, each := range names {
		if stream := found.streams[each]; stream != nil && (each == name || stream.ClassOf() == name) {
			records = append(records, stream.Queues...)
		}
	}
	found.group, err = chooseGroup(name, records)
	records = slices.DeleteFunc(records, func(q jobtable.Queue) bool { return q.Group != found.group })
	found.isRecorded = slices.ContainsFunc(records, func(q jobtable.Queue) bool { return table.IsRecordedAs(ctx, q.Name) })
	if err != nil || found.isRecorded || len(records) == 0 {
		return found, err
	}
	var recorded []string
	for _, record := range records {
		if !slices.Contains(recorded, record.Name) {
			recorded = append(recorded, record.Name)
		}
	}
	return found, fmt.Errorf("%w: the queue has its jobs in the table %s, not in %s; set Options.Table to the one that its workers use, "+
		"or if you mean to change the queue's table, first call jobs.New once with the new table and the group %q",
		rheo.ErrConflict, strings.Join(recorded, " or "), table.Name, found.group)
}

// setUpClasses creates what the declared classes lack. If that is nothing, it takes one statement.
func (q *queue) setUpClasses(ctx context.Context, streams map[string]*jobtable.Stream) error {
	own := q.byPriority[Normal]
	groups, err := jobtable.ReadGroups(ctx, own.client.Pool, own.group.Name(), jobtable.ListStreamNames(own.stream.Name()))
	if err != nil {
		return err
	}
	for _, priority := range []Priority{Normal, High, Low} { // the others copy the settings of the first
		c := q.byPriority[priority]
		stream := streams[c.stream.Name()]
		switch {
		case !c.isDeclared:
		case c.isSetUp(stream, groups):
			c.known.Store(stream)
			rheohook.Jobs.WantAll(c.group)
		case c == own:
			err = c.createGroup(ctx, &rheo.GroupConfig{Ordering: rheo.OrderingNone})
		default:
			err = c.createLike(ctx, own)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// isSetUp reports whether the stream records the class, and has its group with a chosen ordering.
func (c *class) isSetUp(stream *jobtable.Stream, groups []jobtable.GroupRow) bool {
	i := slices.IndexFunc(groups, func(g jobtable.GroupRow) bool { return g.Stream == c.stream.Name() })
	if i < 0 || stream == nil || !stream.HasQueue(c.table.Name, c.group.Name()) || stream.ClassOf() != c.classOf {
		return false
	}
	var info rheo.GroupInfo
	group, err := settings.DecodeGroup(groups[i].Settings)
	group.Describe(&info, time.Now())
	return err == nil && !info.HasDefaultOrdering
}

// createStream describes the stream, and applies config only if it has to create it. Its limits then count as inherited.
func createStream(ctx context.Context, client *rheo.Client, name string, config *rheo.StreamConfig) (rheo.StreamInfo, error) {
	stream := client.Stream(name)
	info, err := stream.Info(store.AllowPending(ctx))
	if !errors.Is(err, rheo.ErrNotFound) {
		return info, err
	}
	if _, err := client.EnsureStream(changes.WithRole(ctx, changes.Parent), name, config); err != nil {
		return info, err
	}
	return stream.Info(store.AllowPending(ctx))
}

// createGroup applies config only if it has to create the group.
func (c *class) createGroup(ctx context.Context, config *rheo.GroupConfig) error {
	_, err := c.group.Info(store.AllowPending(ctx))
	if errors.Is(err, rheo.ErrNotFound) {
		_, err = c.stream.EnsureGroup(ctx, c.group.Name(), config)
	}
	if err != nil {
		return err
	}
	rheohook.Jobs.WantAll(c.group)
	return c.adoptGroup(ctx)
}

// chooseGroup keeps a program that moves from New to Open from getting a second group, which would run all jobs again.
func chooseGroup(queue string, records []jobtable.Queue) (string, error) {
	var groups []string
	for _, table := range records {
		if table.ClassOf != "" && table.ClassOf != queue {
			return "", fmt.Errorf("%w: the stream holds one priority of the queue %q; open that queue instead", rheo.ErrInvalid, table.ClassOf)
		}
		groups = append(groups, table.Group)
	}
	slices.Sort(groups)
	groups = slices.Compact(groups)
	switch len(groups) {
	case 0:
		return defaultGroup, nil
	case 1:
		return groups[0], nil
	}
	if slices.Contains(groups, defaultGroup) {
		return defaultGroup, nil
	}
	return "", fmt.Errorf("%w: the stream has jobs in the groups %q; pass one of them to jobs.New", rheo.ErrConflict, groups)
}

// createLike gives a new class the settings of the queue's own stream and group.
func (c *class) createLike(ctx context.Context, own *class) error {
	stream, err := own.stream.Info(store.AllowPending(ctx))
	if err != nil {
		return err
	}
	group, err := own.group.Info(store.AllowPending(ctx))
	if err != nil {
		return err
	}
	stream.Config.Revision = 0
	info, err := createStream(ctx, c.stream.Client(), c.stream.Name(), &stream.Config)
	if err != nil {
		return err
	}
	isOfClass := func(table rheo.JobTable) bool { return table.ClassOf == c.classOf }
	if len(info.JobTables) > 0 && !slices.ContainsFunc(info.JobTables, isOfClass) {
		return fmt.Errorf("%w: the stream %q is a queue of its own, so it can't hold a priority; choose another name for this queue",
			rheo.ErrConflict, info.Name)
	}
	group.Config.Revision = 0
	group.Config.Start = rheo.Beginning
	group.Config.Filter = rheo.Filter{} // a program that widens the queue's filter wouldn't widen the copy
	if group.HasDefaultOrdering {       // which this role may not change
		group.Config.Ordering = rheo.OrderingNone
	}
	if err := c.createGroup(ctx, &group.Config); err != nil {
		return err
	}
	if err := c.client.Pool.RecordQueue(ctx, c.stream.Name(), c.asRecorded()); err != nil { // createGroup ignores a refusal
		return err
	}
	// A pause of the queue starts with its own group, so it either shows here or finds the new class.
	group, err = own.group.Info(store.AllowPending(ctx))
	if err != nil || group.Paused == "" {
		return err
	}
	return c.group.Pause(ctx, group.Paused, group.PausedUntil)
}
