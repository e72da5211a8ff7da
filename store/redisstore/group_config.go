package redisstore

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"strconv"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file creates groups and changes their configuration. That is stored twice: whole in the group's record, which is a field of
// the stream's hash of groups, and, as far as fetches need it, in the group's hash in each partition.
//
// In a cluster these can be on different servers, so no script can change them together. Instead, each change takes its
// steps in an order that the next call can complete if the process dies in between. Keep that order:
//
//	create   add the record, create the hash in each partition, mark the record as ready (openGroup does the last two)
//	change   write the settings to each partition, then replace the record with a compare-and-swap; on a conflict, begin again
//
// So a change reaches the partitions even if another one has overtaken it. It must not bring back the filter or the
// ordering that it has read, or a fetch could skip events before the change begins again.

var configureScript = loadScript("configure_group")

// changedFields says what a call has changed in any of its tries. It leaves the others as the partitions have them.
type changedFields struct{ filter, order bool }

// EnsureGroup implements [rheo.Store].
func (rs *redisStore) EnsureGroup(ctx context.Context, streamName, name string, wanted rheo.GroupConfig, after []int64) error {
	s, err := rs.loadStream(ctx, streamName, "")
	if err == nil {
		err = storekit.CheckPartitions(len(after), len(s.partitions))
	}
	if err != nil {
		return err
	}
	writes := 0 // after one, an error is ambiguous
	hadConflict := false
	var changed changedFields
	for {
		var isNew bool
		record, encoded, err := rs.readGroup(ctx, s, name)
		if errors.Is(err, storekit.ErrNoGroup) {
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
		// After a conflict, the partitions may have what this call has written, so they need the write even if the record does not.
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

// createGroup registers a group, and returns its record. If another process was faster, that is the record of the other process.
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

// editGroup changes the document of a group. It always writes the partitions, because an earlier call may have been cut off.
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

// replaceConfig writes a configuration to the partitions and then to the record. It returns false if the record is no longer encoded.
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

// editRecord changes the document of a group in a way that no fetch needs to know of.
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

// formatAttempts, digestFilter and formatOrder return fields of the group in each partition; group_state.lua explains them.
func formatAttempts(c *rheo.GroupConfig) string { return "+" + strconv.Itoa(max(0, c.MaxAttempts)) }

func digestFilter(f *rheo.Filter) string {
	where, _ := f.Predicates() // a filter was checked before it was stored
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

// stricterOrdering returns the ordering of the field "ordered", unless the known one is stricter. The partitions differ while the ordering changes.
func stricterOrdering(known, field string) string {
	switch {
	case field == "1" || known == string(rheo.OrderingPartition):
		return string(rheo.OrderingPartition)
	case field == "key" || known == string(rheo.OrderingKey):
		return string(rheo.OrderingKey)
	}
	return string(rheo.OrderingNone)
}

// formatLimits returns the field "limits" of the group in each partition.
func formatLimits(config *settings.Group) string {
	if limits := config.Limits(); limits != (store.Limits{}) {
		return string(rheo.JSON(limits))
	}
	return ""
}
