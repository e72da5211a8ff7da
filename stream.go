package rheo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/excerpt"
	"github.com/rheo-go/rheo/internal/heartbeat"
	"github.com/rheo-go/rheo/internal/phash2"
	"github.com/rheo-go/rheo/store"
)

// This file creates, configures, describes and deletes streams. A Stream is only a name: its state lives in the store,
// and the client caches its partition count.

// Stream is a named log of events. It is safe for concurrent use. Get one from [Client.Stream] or
// [Client.EnsureStream].
type Stream struct {
	client *Client
	name   string
}

// StreamConfig is the configuration of a stream. It is kept in the store and applies to all processes.
type StreamConfig struct {
	// Partitions is the number of partitions, up to 1024. Events with the same key always go to the same partition.
	// More partitions reduce contention between a group's processes. With [OrderingPartition], the number also limits
	// how many events are handled at once, so start with 16 if you may need that ordering. The number of partitions
	// cannot be changed later, but package rheocopy can copy the stream to a new one. Default: 1.
	Partitions int `json:"partitions"`
	// MaxAge removes events whose timestamp is older than this, unless a group still needs them. Set it to how far back
	// you may want to replay. Default: no limit.
	//
	// Running consumers enforce MaxAge and MaxEvents by trimming the start of each partition in small batches. A group
	// never loses an event that it has not finished; see [StreamInfo].Kept. An event with a timestamp in the future is
	// removed along with the expired events that follow it. To remove either limit, set it to -1.
	MaxAge time.Duration `json:"max_age,omitempty"`
	// MaxEvents limits the number of events in the stream. When it is exceeded, the oldest events are removed from the
	// largest partitions, unless a group still needs them. Set it if your disk space is limited. Default: no limit.
	MaxEvents int64 `json:"max_events,omitempty"`
	// AbandonedAfter lets MaxAge and MaxEvents ignore a group that has had no consumer for this long, so that a
	// forgotten group cannot fill your disk. If the group runs again, it misses the removed events, and its first
	// consumer logs how many. The minimum is 10m. Default: never.
	AbandonedAfter time.Duration `json:"abandoned_after,omitempty"`
	// IndexKeys indexes events by key, so that [Stream.AppendExpecting] and queries for up to 100 keys read only the
	// events with those keys. Set it if you rebuild entities, such as accounts, from their events. It slows down
	// appends, and cannot be changed later. Default: false.
	IndexKeys bool `json:"index_keys,omitempty"`
	// Revision is a version number that makes [Client.EnsureStream] apply these settings only once. Start at 1, and
	// increase it whenever you change a setting. A call whose revision is not higher than the stored one changes
	// nothing, and logs a warning if its settings differ. This keeps an old process that restarts from reverting a
	// deploy or an operator's change. Default: 0.
	//
	// A call with revision 0 leaves the stored revision unchanged, and can set a first limit, raise one or remove one.
	// Because that would delete events for good, it neither lowers a limit nor restores one that has been removed, and
	// logs a warning instead. A client with [Options].IsOperator can do both.
	Revision int `json:"revision,omitempty"`
}

// StreamInfo describes a stream.
type StreamInfo struct {
	Name      string       `json:"name"`
	Config    StreamConfig `json:"config"`
	CreatedAt time.Time    `json:"created_at"`
	// ID distinguishes the stream from any past or future stream with the same name. It is empty if the store does
	// not assign IDs.
	ID string `json:"id,omitempty"`
	// LastChange is the most recent change to Config. It is nil if there has been none, or if the store or the
	// process that made the change did not record it.
	LastChange *ConfigChange `json:"last_change,omitempty"`
	// RemovedLimits names the limits in Config that somebody has removed, such as "MaxAge". A program without a
	// Revision cannot restore them.
	RemovedLimits []string `json:"removed_limits,omitempty"`
	// InheritedLimits names the limits that nobody has chosen for this stream. A job queue has them from jobs.Open, and its
	// priorities from the queue. Setting one with [Client.EnsureStream] makes it the stream's own, and needs no Revision even
	// to lower it, unless the stream is a priority from an earlier release or a copy.
	InheritedLimits []string `json:"inherited_limits,omitempty"`
	// JobTables lists the tables in which package jobs keeps this stream's jobs. It is empty if the stream has none.
	JobTables []JobTable `json:"job_tables,omitempty"`
	// Events is the number of events in the stream.
	Events int64 `json:"events"`
	// First and Last are the sequence numbers of the first and last event in each partition. For an empty
	// partition, First is the number that the next event will get, and Last is one less.
	First []int64 `json:"first"`
	Last  []int64 `json:"last"`
	// Kept is the number of events that were trimmed from the log but are retained because a group still needs them, as
	// pending events or dead letters. That group can still receive and list these events, and [Stream.Erase] can erase
	// them. They are not counted in Events or found by [Stream.Query]. Once they are finished, a later trim removes
	// them. Only [Stream.Info] sets this field.
	Kept int64 `json:"kept,omitempty"`
	// Overdue is the number of events that exceed MaxAge or MaxEvents but cannot be trimmed yet, because a group has
	// not reached them or more than a tenth of them are still pending. HeldBy is the group that is holding back the
	// most events. Only [Stream.Info] sets these fields.
	Overdue int64  `json:"overdue,omitempty"`
	HeldBy  string `json:"held_by,omitempty"`
	// Removable is the number of events that [Stream.Trim] would remove now. While consumers are running, it is
	// only a few seconds' worth. Only [Stream.Info] sets it.
	Removable int64 `json:"removable,omitempty"`
}

// Client returns the client that the stream belongs to.
func (s *Stream) Client() *Client { return s.client }

// Name returns the name of the stream.
func (s *Stream) Name() string { return s.name }

func (s *Stream) ensureExists(ctx context.Context, config *StreamConfig) error {
	var c StreamConfig
	if config != nil {
		c = *config
	}
	if err := s.checkCall(ctx); err != nil {
		return err
	}
	if err := c.checkLimits(); err != nil {
		return err
	}
	s.client.partitions.Delete(s.name) // the stream may have been recreated
	logger := s.client.logger.With(slog.String("stream", s.name))
	role := cmp.Or(changes.FindRole(ctx), s.client.role)
	result, err := configCall[StreamConfig]{
		client:     s.client,
		logger:     logger,
		call:       func(ctx context.Context) error { return s.client.store.EnsureStream(ctx, s.name, c) },
		read:       s.readConfig,
		findLosses: findStreamLosses,
	}.run(changes.WithRole(ctx, role))
	if result == nil || role == changes.Parent {
		return err
	}
	ignored := changes.ListWanted(result.After, c)
	if c.Revision == 0 {
		logKeptLimits(ctx, logger, result.After.Revision, ignored)
	}
	logIgnored(ctx, logger, revisions{wanted: c.Revision, stored: result.After.Revision}, ignored, false)
	logUnset(ctx, logger, changes.ListUnset(StreamConfig{}, result.After, c))
	return err
}

func (s *Stream) readConfig(ctx context.Context) (StreamConfig, error) {
	info, err := s.readInfo(ctx, s.client.store)
	return info.Config, err
}

func (c *StreamConfig) checkLimits() error {
	const minAbandoned = 10 * heartbeat.KeepAliveInterval
	if err := checkRange("StreamConfig.Partitions", int64(c.Partitions), 0, store.MaxPartitions); err != nil {
		return err
	}
	if c.AbandonedAfter > 0 && c.AbandonedAfter < minAbandoned {
		return invalidf("StreamConfig.AbandonedAfter", "is %v, must be at least %v", c.AbandonedAfter, minAbandoned)
	}
	return checkRange("StreamConfig.Revision", int64(c.Revision), 0, maxRevision)
}

// Delete removes the stream along with its events and groups, after logging a warning for each group that has
// consumers. Running consumers and calls to Tail stop with [ErrNotFound], even if you recreate the stream. Appends,
// however, go to the recreated stream.
//
// Delete also removes the stream's jobs from its [JobTable]. If it can't, it erases the events, keeps the stream and
// returns the reason, so that you can call it again. For a queue with priorities, it returns [ErrConflict] until you
// have deleted their streams.
func (s *Stream) Delete(ctx context.Context) error {
	err := s.checkCall(ctx)
	if err == nil {
		err = s.warnOfConsumers(ctx, "deleting a stream that has consumers; they will stop with an error and may recreate it when they restart")
	}
	if err == nil {
		err = s.deleteWithJobs(ctx)
		s.client.partitions.Delete(s.name)
	}
	if err == nil {
		s.client.ownFilters.forgetStream(s.name)
	}
	return s.wrapError("delete", err)
}

// Info describes the stream.
func (s *Stream) Info(ctx context.Context) (StreamInfo, error) {
	info, err := s.readInfo(ctx, s.client.store)
	if err == nil {
		err = s.describeRetention(ctx, &info)
	}
	return info, s.wrapError("describe", err)
}

func (s *Stream) readInfo(ctx context.Context, from Store) (StreamInfo, error) {
	if err := s.checkCall(ctx); err != nil {
		return StreamInfo{}, err
	}
	infos, err := from.Streams(ctx, s.name)
	if err != nil {
		return StreamInfo{}, err
	}
	if len(infos) == 0 {
		return StreamInfo{}, fmt.Errorf("%w: the stream does not exist; create it with EnsureStream", ErrNotFound)
	}
	s.client.partitions.Store(s.name, infos[0].Config.Partitions)
	return infos[0], nil
}

// PartitionOf returns the partition that holds the events with this key.
func (s *Stream) PartitionOf(ctx context.Context, key string) (int, error) {
	n, err := s.countPartitions(ctx, s.client.store)
	if err != nil {
		return 0, s.wrapError("find the partition of a key in", err)
	}
	return partitionOf(key, n), nil
}

// partitionOf must never change its results, because per-key ordering and lookups of stored IDs depend on them.
func partitionOf(key string, n int) int { return phash2.Partition(key, n) }

// EnsureGroup creates the group if it does not exist, and otherwise updates it to match config. Call it at startup;
// it is safe for many processes to do so at once. When it creates a group, it logs the size of the backlog and how
// many events retention has already removed.
//
// A zero field in config means the default for a new group, and leaves the setting unchanged for an existing one. Every
// change is logged, and running consumers pick it up within a minute or two. Set [GroupConfig].Revision to keep an old
// process from reverting a change.
//
// EnsureGroup returns [ErrConflict] if config would change an Ordering that somebody has chosen. Use [Group.SetOrdering]
// for that. It also returns ErrConflict if MaxPerKey alone would end the default order of a group that has delivered events.
func (s *Stream) EnsureGroup(ctx context.Context, name string, config *GroupConfig) (*Group, error) {
	g := s.Group(name)
	if err := g.ensureExists(ctx, config); err != nil {
		return nil, g.wrapError("ensure", err)
	}
	return g, nil
}

// Group returns a handle for the named group without contacting the store. If the group does not exist, calls on
// the handle return [ErrNotFound].
func (s *Stream) Group(name string) *Group {
	return &Group{stream: s, name: name}
}

// Groups describes all groups of the stream, sorted by name. For several streams, use [Client.Groups].
func (s *Stream) Groups(ctx context.Context) ([]GroupInfo, error) {
	if err := s.checkCall(ctx); err != nil {
		return nil, s.wrapError("list the groups of", err)
	}
	infos, err := s.client.store.Groups(ctx, s.name)
	completeCounts(infos)
	if err == nil {
		err = s.client.completeGroups(ctx, infos)
	}
	return infos, s.wrapError("list the groups of", err)
}

// countPartitions returns the partition count, from the cache if possible. If the stream has been recreated with a
// different count, the next append detects that.
func (s *Stream) countPartitions(ctx context.Context, from Store) (int, error) {
	if n, ok := s.client.partitions.Load(s.name); ok {
		return n.(int), s.client.checkCall(ctx)
	}
	info, err := s.readInfo(store.AllowPending(ctx), from)
	return info.Config.Partitions, err
}

func (s *Stream) checkCall(ctx context.Context) error {
	if err := s.client.checkCall(ctx); err != nil {
		return err
	}
	return checkName("stream name", s.name)
}

func (s *Stream) wrapError(operation string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("rheo: %s stream %q: %w", operation, excerpt.Of(s.name), err)
}

func (i *StreamInfo) countIn(partition int) int64 { return i.Last[partition] - i.First[partition] + 1 }

// withPartitions calls do with the cached partition count. On ErrNotFound it refreshes the count and retries once, in
// case the stream was recreated.
func (s *Stream) withPartitions(ctx context.Context, in Store, do func(partitions int) error) error {
	partitions, err := s.countPartitions(ctx, in)
	if err != nil {
		return err
	}
	err = do(partitions)
	if !errors.Is(err, ErrNotFound) {
		return err
	}
	s.client.partitions.Delete(s.name)
	if partitions, err = s.countPartitions(ctx, in); err != nil {
		return err
	}
	return do(partitions)
}
