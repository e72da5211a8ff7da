package redisstore

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"strconv"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
)

// This file creates groups and changes their configuration. The configuration is stored twice: in full in the group's
// record, which is a field of the stream's hash of groups, and in part in each partition's hash for the group, where
// fetches read it.
//
// In a cluster, these hashes can be on different servers, so no script can change them together. Instead, the steps are
// ordered so that the next call can complete them if the process dies partway through:
//
//	create   add the record, create each partition's hash, mark the record as ready (openGroup does the last two)
//	change   write each partition's hash, then compare-and-swap the record; on a conflict, start over
//
// A change therefore reaches the partitions even if a concurrent change has overtaken it. It must not write back the
// stale filter or ordering that it read, or a fetch could skip events before the change starts over.

var configureScript = loadScript("configure_group")

// changedFields records whether the call has changed the filter or the ordering in any of its attempts. If not, the
// partitions keep their stored value.
type changedFields struct{ filter, order bool }

// EnsureGroup implements [rheo.Store].
func (rs *redisStore) EnsureGroup(ctx context.Context, streamName, name string, wanted rheo.GroupConfig, after []int64) error {
	s, err := rs.loadStream(ctx, streamName, "")
	if err == nil {
		err = storeparts.CheckPartitions(len(after), len(s.partitions))
	}
	if err != nil {
		return err
	}
	writes := 0 // once we have written something, errors are ambiguous
	hadConflict := false
	var changed changedFields
	for {
		var isNew bool
		record, encoded, err := rs.readGroup(ctx, s, name)
		if errors.Is(err, storeparts.ErrNoGroup) {
			record, encoded, isNew, err = rs.createGroup(ctx, s, name, wanted, after)
			writes++
		}
		if err != nil {
			return err
		}
		if record.Deletion != "" {
			if err := rs.completeGroupDeletion(ctx, s, name, record); err != nil {
				return err
			}
			continue
		}
		g, err := rs.openGroup(ctx, s, name, record, encoded)
		if err != nil {
			return errorAfter(writes, err)
		}
		if isNew {
			return nil
		}
		config, err := settings.EnsureGroup(ctx, wanted)(g.record.Config)
		if err != nil {
			return err
		}
		// After a conflict, the partitions may still hold our previous attempt's values, so they must be rewritten even
		// if the record needs no change.
		if config.Document() == g.record.Config.Document() && !hadConflict {
			return nil
		}
		swapped, err := rs.replaceConfig(ctx, g, config, encoded, &changed)
		if err != nil || swapped {
			return err
		}
		hadConflict = true
	}
}

// createGroup registers a group and returns its record. If another process got there first, it returns that process's
// record.
func (rs *redisStore) createGroup(
	ctx context.Context, s *stream, name string, wanted rheo.GroupConfig, after []int64,
) (record groupRecord, encoded string, isNew bool, err error) {
	config, err := settings.NewGroup(ctx, wanted)
	if err != nil {
		return record, "", false, err
	}
	now, err := rs.readTime(ctx)
	if err != nil {
		return record, "", false, err
	}
	record = groupRecord{Config: config, Starts: after, CreatedAt: now.UnixMicro()}
	encoded, isNew, err = rs.addField(ctx, rs.groupsKey(s.name), name, record)
	if err != nil {
		return record, "", false, err
	}
	record, err = rs.decodeGroupRecord(ctx, s, encoded)
	return record, encoded, isNew, err
}

// SetOrdering implements [rheo.Reorderer].
func (rs *redisStore) SetOrdering(ctx context.Context, stream, name string, ordering rheo.Ordering) error {
	return rs.editGroup(ctx, stream, name, settings.SetOrdering(ctx, ordering), changedFields{order: true})
}

// editGroup edits a group's document. It writes the partitions even if nothing changes, because an earlier call may
// have been interrupted.
func (rs *redisStore) editGroup(ctx context.Context, stream, name string, edit settings.GroupEdit, changed changedFields) error {
	s, err := rs.loadStream(ctx, stream, "")
	if err != nil {
		return err
	}
	for {
		record, encoded, err := rs.readGroup(ctx, s, name)
		if err != nil {
			return err
		}
		g, err := rs.openGroup(ctx, s, name, record, encoded)
		if err != nil {
			return err
		}
		config, err := edit(record.Config)
		if err != nil {
			return err
		}
		swapped, err := rs.replaceConfig(ctx, g, config, encoded, &changed)
		if err != nil || swapped {
			return err
		}
	}
}

// replaceConfig writes a configuration to the partitions and then to the record. It returns false if the stored record
// no longer equals encoded.
func (rs *redisStore) replaceConfig(ctx context.Context, g *group, config settings.Group, encoded string, changed *changedFields) (bool, error) {
	c := &config.GroupConfig
	changed.filter = changed.filter || digestFilter(&c.Filter) != g.filter
	changed.order = changed.order || formatOrder(c) != formatOrder(&g.record.Config.GroupConfig)
	calls := make([]*call, len(g.keys))
	for p := range calls {
		k := &g.keys[p]
		calls[p] = newCall(configureScript, []string{k.state, k.log, k.keys},
			formatAttempts(c), formatOrder(c), digestFilter(&c.Filter), g.name, formatLimits(&config), changed.filter, changed.order)
	}
	succeeded, err := rs.runCalls(ctx, mayChange, calls...)
	if err != nil {
		return false, errorAfter(succeeded, rs.explainLoss(ctx, g.stream, g.name, err))
	}
	record := g.record
	record.Config = config
	rs.groups.Delete(groupName{g.stream.name, g.name})
	swapped, err := rs.replaceField(ctx, rs.groupsKey(g.stream.name), g.name, encoded, record.rewrite())
	return swapped, errorAfter(len(calls), err)
}

// editRecord edits a group's document without updating the partitions, so it is only for changes that don't affect
// fetches.
func (rs *redisStore) editRecord(ctx context.Context, stream, name string, edit settings.GroupEdit) error {
	s, err := rs.loadStream(ctx, stream, "")
	if err != nil {
		return err
	}
	for {
		record, encoded, err := rs.readGroup(ctx, s, name)
		if err != nil {
			return err
		}
		config, err := edit(record.Config)
		if err != nil || config.Document() == record.Config.Document() {
			return err
		}
		record.Config = config
		swapped, err := rs.replaceField(ctx, rs.groupsKey(stream), name, encoded, record.rewrite())
		if err != nil || swapped {
			return err
		}
	}
}

// formatAttempts, digestFilter and formatOrder encode fields of the group's hash, which group_state.lua documents.
func formatAttempts(c *rheo.GroupConfig) string { return "+" + strconv.Itoa(max(0, c.MaxAttempts)) }

func digestFilter(f *rheo.Filter) string {
	where, _ := f.Predicates() // filters are validated before they are stored
	if len(where) == 0 {
		return ""
	}
	sum := sha256.Sum256(rheo.JSON(where))
	return hex.EncodeToString(sum[:16])
}

func formatOrder(c *rheo.GroupConfig) string {
	switch {
	case c.Ordering == rheo.OrderingKey:
		return "key"
	case c.MaxPerKey > 0:
		return "max " + strconv.Itoa(c.MaxPerKey)
	}
	return formatBool(c.Ordering == rheo.OrderingPartition)
}

// stricterOrdering returns the stricter of known and the ordering that a partition's "ordered" field encodes.
// Partitions can disagree while the ordering is being changed.
func stricterOrdering(known, field string) string {
	switch {
	case field == "1" || known == string(rheo.OrderingPartition):
		return string(rheo.OrderingPartition)
	case field == "key" || known == string(rheo.OrderingKey):
		return string(rheo.OrderingKey)
	}
	return string(rheo.OrderingNone)
}

func formatLimits(config *settings.Group) string {
	if limits := config.Limits(); limits != (store.Limits{}) {
		return string(rheo.JSON(limits))
	}
	return ""
}
