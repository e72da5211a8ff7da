package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/store"
)

const (
	defaultGroup  = "workers"
	defaultMaxAge = 7 * 24 * time.Hour
)

// Open returns the queue with the given name, and creates whatever it needs. Call it at startup in every process that
// inserts or runs jobs; it is safe for many processes to do so at once. The transactor must be on the store's database,
// which is PostgreSQL, MySQL, MariaDB or SQLite.
//
// The queue is a stream with that name and a MaxAge of seven days, and an unordered group named "workers". Open changes no
// setting of a stream or group that exists, and if the stream already has its jobs in another group, Open uses that one.
//
// Beyond what it does for a table from [New], [Table.Run] then does the following:
//
//   - It removes the jobs that finished longer ago than the stream's MaxAge. A job stays while its event is in the log or
//     its batch is unfinished, and a failed job stays until you discard its dead letter.
//   - It runs the jobs of every priority that the queue has, even one that only another process has asked for.
func Open[X any](ctx context.Context, client *rheo.Client, txs rheo.Transactor[X], name string, options *Options) (*Table[X], error) {
	t, err := open(ctx, client, txs, name, options)
	return t, wrapError(fmt.Sprintf("open the queue %.300q", name), err)
}

func open[X any](ctx context.Context, client *rheo.Client, txs rheo.Transactor[X], name string, options *Options) (*Table[X], error) {
	if client == nil || txs == nil {
		return nil, fmt.Errorf("%w: Open needs a client and a transactor, but one of them is nil", rheo.ErrInvalid)
	}
	for _, priority := range options.listPriorities() {
		if !slices.Contains(priorities, priority) {
			return nil, errkind.Invalidf("Options.Priorities", "has %q, must have only jobs.High, jobs.Normal and jobs.Low", priority)
		}
	}
	described, err := rheohook.Jobs.DescribeClient(client, ctx)
	if err != nil {
		return nil, err
	}
	if _, err := jobtable.OpenNamed(described.Pool, options.tableName()); err != nil { // before anything is created
		return nil, err
	}
	info, err := createStream(ctx, client, name, &rheo.StreamConfig{MaxAge: defaultMaxAge})
	if err != nil {
		return nil, err
	}
	groupName, err := chooseGroup(&info)
	if err != nil {
		return nil, err
	}
	group := client.Stream(name).Group(groupName)
	config, err := createGroup(ctx, group, &rheo.GroupConfig{Ordering: rheo.OrderingNone})
	if err != nil {
		return nil, err
	}
	c, err := openClass(ctx, group, txs, options.tableName())
	if err != nil {
		return nil, err
	}
	t := newTable(c, txs)
	t.queue.isFromOpen = true
	for _, priority := range []Priority{High, Low} {
		class := c.newPriorityClass(priority)
		class.isDeclared = slices.Contains(options.listPriorities(), priority)
		t.queue.byPriority[priority] = class
		if class.isDeclared {
			if err := class.createClass(ctx, info.Config, config); err != nil {
				return nil, err
			}
		}
	}
	return t, nil
}

// createStream describes the stream, and applies config only if it has to create it.
func createStream(ctx context.Context, client *rheo.Client, name string, config *rheo.StreamConfig) (rheo.StreamInfo, error) {
	stream := client.Stream(name)
	info, err := stream.Info(store.AllowPending(ctx))
	if !errors.Is(err, rheo.ErrNotFound) {
		return info, err
	}
	if _, err := client.EnsureStream(ctx, name, config); err != nil {
		return info, err
	}
	return stream.Info(store.AllowPending(ctx))
}

// createGroup is like createStream, and returns the group's settings.
func createGroup(ctx context.Context, group *rheo.Group, config *rheo.GroupConfig) (rheo.GroupConfig, error) {
	info, err := group.Info(store.AllowPending(ctx))
	if errors.Is(err, rheo.ErrNotFound) {
		_, err = group.Stream().EnsureGroup(ctx, group.Name(), config)
		return *config, err
	}
	rheohook.Jobs.WantAll(group)
	if info.HasDefaultOrdering {
		info.Config.Ordering = rheo.OrderingNone // as openClass will make it
	}
	return info.Config, err
}

// chooseGroup keeps a program that moves from New to Open from getting a second group, which would run all jobs again.
func chooseGroup(info *rheo.StreamInfo) (string, error) {
	var groups []string
	for _, table := range info.JobTables {
		if table.ClassOf != "" {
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

// createClass gives a new class the settings of the queue's own stream and group.
func (c *class) createClass(ctx context.Context, streamConfig rheo.StreamConfig, groupConfig rheo.GroupConfig) error {
	streamConfig.Revision = 0
	info, err := createStream(ctx, c.stream.Client(), c.stream.Name(), &streamConfig)
	if err != nil {
		return err
	}
	isOfClass := func(table rheo.JobTable) bool { return table.ClassOf == c.classOf }
	if len(info.JobTables) > 0 && !slices.ContainsFunc(info.JobTables, isOfClass) {
		return fmt.Errorf("%w: the stream %q is a queue of its own, so it can't hold a priority; choose another name for this queue",
			rheo.ErrConflict, info.Name)
	}
	groupConfig.Revision = 0
	groupConfig.Start = rheo.Beginning
	groupConfig.Filter = rheo.Filter{} // a program that widens the queue's filter wouldn't widen the copy
	if _, err := createGroup(ctx, c.group, &groupConfig); err != nil {
		return err
	}
	if err := c.client.Pool.RecordQueue(ctx, c.stream.Name(), c.asRecorded()); err != nil { // refreshStream would ignore a refusal
		return err
	}
	if _, err := c.refreshStream(ctx); err != nil {
		return err
	}
	return removeDefaultOrdering(ctx, c.group)
}
