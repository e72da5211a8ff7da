package rheo

import (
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

// This file has a stream's settings and description, and the calls that create and delete it. A Stream is only a name:
// its state is in the store, and the client caches its number of partitions. Other calls have a file for each subject.

// Stream is a named log of events. It is safe for concurrent use. Get one from [Client.Stream] or [Client.EnsureStream].
type Stream struct {
	client *Client
	name   string
}

// StreamConfig is the configuration of a stream. It is kept in the store and applies to all processes.
type StreamConfig struct {
	// Partitions is the number of parts that the stream is split into. Events with the same key are in the same partition. With more
	// partitions, the processes of a group wait less for each other. In a group with [OrderingPartition], it is also the number of
	// events that can be handled at the same time. Begin with 16 if you may need that. It cannot be changed later, but package rheocopy
	// can copy the stream to a new one. Default: 1. The largest is 1024.
	Partitions int `json:"partitions"`
	// MaxAge removes events whose timestamp is older. An event from the future is removed with the old events that follow it. Default:
	// events are kept forever.
	//
	// MaxAge and MaxEvents remove events from the beginning of each partition, in small steps while consumers run. A group loses no event
	// that it has not finished; see [StreamInfo].Kept. To have no limit again, set -1.
	MaxAge time.Duration `json:"max_age,omitempty"`
	// MaxEvents removes the oldest events of the partitions that have the most, if the stream has more events than this. Default: no limit.
	MaxEvents int64 `json:"max_events,omitempty"`
	// AbandonedAfter lets MaxAge and MaxEvents ignore a group that has had no consumer for this long, so that a forgotten group cannot fill
	// your disk. If it returns, it misses the removed events: its first consumer logs how many. At least 10m. Default: never.
	AbandonedAfter time.Duration `json:"abandoned_after,omitempty"`
	// IndexKeys keeps an index by key. Then a query for up to 100 keys, and [Stream.AppendExpecting], read only the events of those keys. Set it
	// if you load an account or an order from its events. Appends become slower. It cannot be changed later. Default: off.
	IndexKeys bool `json:"index_keys,omitempty"`
	// Revision lets [Client.EnsureStream] apply these settings only once. Begin with 1, and raise it whenever you change a setting. A call
	// with the stored revision or a lower one changes nothing, so an old process that restarts undoes neither a deploy nor an operator. If its
	// settings differ, it logs a warning. Default: 0, with which the call applies its settings and keeps the stored revision.
	Revision int `json:"revision,omitempty"`
}

// StreamInfo describes a stream.
type StreamInfo struct {
	Name      string       `json:"name"`
	Config    StreamConfig `json:"config"`
	CreatedAt time.Time    `json:"created_at"`
	// ID tells the stream from all others that have had its name, or will have it. It is empty if the store has no such IDs.
	ID string `json:"id,omitempty"`
	// LastChange is the last change of Config. It is nil if there was none, or if the store or the process that made it keeps no such record.
	LastChange *ConfigChange `json:"last_change,omitempty"`
	// Events is the number of events in the stream.
	Events int64 `json:"events"`
	// First and Last hold the sequence of the first and the last event of each partition. If a partition is empty, First is the sequence of
	// its next event, and Last is the one before.
	First []int64 `json:"first"`
	Last  []int64 `json:"last"`
	// Kept is the number of events that retention has removed from the log and keeps beside it, because a group still needs them: they wait, or
	// are dead letters. Their group gets and lists them, and [Stream.Erase] reaches them. Events does not count them, and [Stream.Query] does not
	// find them. A later trim removes each one that is finished. Only [Stream.Info] sets it.
	Kept int64 `json:"kept,omitempty"`
	// Overdue is the number of events that MaxAge and MaxEvents would remove if the groups did not need them: a group has not reached
	// them, or more than a tenth of them wait. HeldBy is the group that holds most of them back. Only [Stream.Info] sets these fields.
	Overdue int64  `json:"overdue,omitempty"`
	HeldBy  string `json:"held_by,omitempty"`
	// Removable is the number of events that [Stream.Trim] would remove now. While consumers run, these are the events of a few seconds. Only
	// [Stream.Info] sets it.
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
	s.client.partitions.Delete(s.name) // the stream may be a new one
	logger := s.client.logger.With(slog.String("stream", s.name))
	result, err := configCall[StreamConfig]{
		client:     s.client,
		logger:     logger,
		call:       func(ctx context.Context) error { return s.client.store.EnsureStream(ctx, s.name, c) },
		read:       s.readConfig,
		findLosses: findStreamLosses,
	}.run(ctx)
	if result != nil {
		logIgnored(ctx, logger, revisions{wanted: c.Revision, stored: result.After.Revision}, changes.ListWanted(result.After, c), false)
		logUnset(ctx, logger, changes.ListUnset(StreamConfig{}, result.After, c))
	}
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

// Delete removes the stream with its events and groups. Consumers and calls of Tail that still run end with [ErrNotFound], even if you create
// the stream again. Appends go to the new stream then. Delete first logs a warning for each group that has consumers.
func (s *Stream) Delete(ctx context.Context) error {
	err := s.checkCall(ctx)
	if err == nil {
		err = s.warnOfConsumers(ctx, "deleting a stream that has consumers; they end with an error, and their restart may create it again")
	}
	if err == nil {
		err = s.client.store.DeleteStream(ctx, s.name)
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

// partitionOf must never change its results: the order of a key, and the lookup of stored IDs, depend on them.
func partitionOf(key string, n int) int { return phash2.Partition(key, n) }

// EnsureGroup creates the group if it does not exist, and otherwise changes it to fit config. Call it when your program starts; many processes
// may do so at the same time. Fields of config that are zero mean the default for a new group, and the present value for an existing one.
// It logs each change, and running consumers notice it within a minute or two. To keep an old process from undoing it, set
// [GroupConfig].Revision. For a new group, it logs how many events lie ahead of it, and how many retention has already removed.
//
// It returns [ErrConflict] if it would have to change the Ordering. Only [Group.SetOrdering] does that.
func (s *Stream) EnsureGroup(ctx context.Context, name string, config *GroupConfig) (*Group, error) {
	g := s.Group(name)
	if err := g.ensureExists(ctx, config); err != nil {
		return nil, g.wrapError("ensure", err)
	}
	return g, nil
}

// Group returns the group with this name, without asking the store. If the group does not exist, calls on it return
// [ErrNotFound].
func (s *Stream) Group(name string) *Group {
	return &Group{stream: s, name: name}
}

// Groups describes all groups of the stream, sorted by name. For several streams, use [Client.Groups].
func (s *Stream) Groups(ctx context.Context) ([]GroupInfo, error) {
	if err := s.checkCall(ctx); err != nil {
		return nil, s.wrapError("list the groups of", err)
	}
	askedAt := time.Now()
	infos, err := s.client.store.Groups(ctx, s.name)
	completeCounts(infos)
	if err == nil {
		err = s.client.completeGroups(ctx, infos, askedAt)
	}
	return infos, s.wrapError("list the groups of", err)
}

// countPartitions returns the number of partitions that the stream had when the client asked last. If the stream was deleted and created again
// since, an append notices that.
func (s *Stream) countPartitions(ctx context.Context, from Store) (int, error) {
	if n, ok := s.client.partitions.Load(s.name); ok {
		return n.(int), s.client.checkCall(ctx)
	}
	info, err := s.readInfo(store.AllowPending(ctx), from)
	return info.Config.Partitions, err
}

// checkCall returns why no call can be made on the stream, if so.
func (s *Stream) checkCall(ctx context.Context) error {
	if err := s.client.checkCall(ctx); err != nil {
		return err
	}
	return checkName("stream name", s.name)
}

// wrapError adds to an error what the call was for.
func (s *Stream) wrapError(operation string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("rheo: %s stream %q: %w", operation, excerpt.Of(s.name), err)
}

// countIn returns the number of events in a partition.
func (i *StreamInfo) countIn(partition int) int64 { return i.Last[partition] - i.First[partition] + 1 }

// withPartitions calls do with the number of partitions. If the stream was created again with another number, it calls do once more.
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
