package redisstore

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file reports groups' progress and backlog. describe_group.lua returns one partition's raw counts, and the
// functions here combine them into a [rheo.GroupInfo]. survey.go uses them for many groups at once.
//
// Dashboards call this often, so its cost must not grow with the backlog. The script therefore estimates some counts.

var (
	describeGroupScript = loadScript("describe_group")
	countExpiredScript  = loadScript("count_expired")
)

// Groups implements [rheo.Store].
func (rs *redisStore) Groups(ctx context.Context, streamName string, names ...string) ([]rheo.GroupInfo, error) {
	infos, err := rs.describeGroups(ctx, streamName, names)
	if errors.Is(err, rheo.ErrNotFound) { // the cached stream is gone, but may have been recreated
		return rs.describeGroups(ctx, streamName, names)
	}
	return infos, err
}

func (rs *redisStore) describeGroups(ctx context.Context, streamName string, names []string) ([]rheo.GroupInfo, error) {
	s, err := rs.findStream(ctx, streamName)
	if err != nil {
		return nil, err
	}
	records, err := rs.readFields(ctx, rs.groupsKey(streamName), names)
	if err == nil && len(records) == 0 {
		_, err = rs.readLast(ctx, s.parts()) // distinguishes a deleted stream from one without groups
	}
	if err != nil {
		return nil, err
	}
	var infos []rheo.GroupInfo
	for _, name := range slices.Sorted(maps.Keys(records)) {
		info, err := rs.describeRecord(ctx, s, name, records[name])
		switch {
		case errors.Is(err, storeparts.ErrNoGroup):
		case err != nil:
			return nil, err
		default:
			infos = append(infos, info)
		}
	}
	return infos, nil
}

func (rs *redisStore) describeRecord(ctx context.Context, s *stream, name, encoded string) (info rheo.GroupInfo, err error) {
	g, err := rs.openRecord(ctx, s, name, encoded)
	if err != nil {
		return info, err
	}
	return rs.describeGroup(ctx, g)
}

func (rs *redisStore) describeGroup(ctx context.Context, g *group) (rheo.GroupInfo, error) {
	testTime := rs.testTime()
	calls := g.newDescribeCalls(testTime)
	partitions := make([]int, len(calls))
	for p := range partitions {
		partitions[p] = p
	}
	if _, err := rs.runOnGroup(ctx, readOnly, g, partitions, calls...); err != nil {
		return rheo.GroupInfo{}, err
	}
	return rs.readDescription(ctx, g, testTime, calls)
}

// newDescribeCalls returns one call per partition.
func (g *group) newDescribeCalls(testTime string) []*call {
	calls := make([]*call, len(g.keys))
	for p := range g.keys {
		k := &g.keys[p]
		calls[p] = newCall(describeGroupScript, []string{k.meta, k.log, k.state, k.dead, k.parked, k.turns, k.keys}, g.name, testTime)
	}
	return calls
}

// description is the reply of describe_group.lua, whose return statement documents each field.
type description struct {
	last, position, cursor, frontier          int64
	pending, waiting, expired, countedThrough int64
	deadLetters, missed, idleMillis           int64
	inLine, putOff                            int64
	oldestUnfinished                          string
	pauseReason, pausedUntil                  string
	nowMillis, lastFailureMillis              int64
	forTime, parkedForKey, parkedDue          int64
	lanes, queuedLanes, idleLanes             int64
}

func parseDescription(reply any) (d description, ok bool) {
	ok = scanReply(reply,
		&d.last, &d.position, &d.cursor, &d.frontier,
		&d.pending, &d.waiting, &d.expired, &d.countedThrough,
		&d.deadLetters, &d.missed, &d.idleMillis,
		&d.inLine, &d.putOff,
		&d.oldestUnfinished,
		&d.pauseReason, &d.pausedUntil,
		&d.nowMillis, &d.lastFailureMillis,
		&d.forTime, &d.parkedForKey, &d.parkedDue,
		&d.lanes, &d.queuedLanes, &d.idleLanes)
	return d, ok
}

func (rs *redisStore) readDescription(ctx context.Context, g *group, testTime string, calls []*call) (rheo.GroupInfo, error) {
	info := rheo.GroupInfo{
		Stream: g.stream.name, Name: g.name, CreatedAt: time.UnixMicro(g.record.CreatedAt).UTC(), ID: g.identity,
	}
	for p, c := range calls {
		d, ok := parseDescription(c.reply)
		if !ok {
			return info, describeGroupScript.unexpectedReply()
		}
		moreExpired, err := rs.countExpired(ctx, g, p, testTime, d.countedThrough)
		if err != nil {
			return info, err
		}
		d.expired += moreExpired

		now := time.UnixMilli(d.nowMillis)
		storekit.Pause{Reason: d.pauseReason, Until: parseInt(d.pausedUntil)}.AddTo(&info, now)
		info.DeadLetters += d.deadLetters
		if d.lastFailureMillis > 0 {
			storeparts.NoteFailure(&info, time.UnixMilli(d.lastFailureMillis))
		}
		if p == 0 { // KeepAlive writes only to the first partition
			info.Idle = time.Duration(max(0, d.idleMillis)) * time.Millisecond
			g.record.Config.Describe(&info, now)
		}
		info.Partitions = append(info.Partitions, d.partitionInfo(p, &info))
	}
	storeparts.SumPartitions(&info)
	return info, nil
}

// countExpired counts the remaining expired leases, since describe_group.lua stops after a few thousand. after is the
// sequence where the script stopped, or 0 if it counted them all.
func (rs *redisStore) countExpired(ctx context.Context, g *group, partition int, testTime string, after int64) (expired int64, err error) {
	for after > 0 {
		reply, err := rs.runScript(ctx, readOnly, countExpiredScript, []string{g.keys[partition].log}, g.name, testTime, formatInt(after))
		if err != nil {
			return 0, err
		}
		var count int64
		if !scanReply(reply, &count, &after) {
			return 0, countExpiredScript.unexpectedReply()
		}
		expired += count
	}
	return expired, nil
}

func (d *description) partitionInfo(partition int, g *rheo.GroupInfo) rheo.PartitionInfo {
	// After a replay has moved the position back, the events up to the cursor are waiting too, although they aren't in
	// the pending list.
	replayed := max(0, min(d.cursor, d.last)-d.position)
	info := rheo.PartitionInfo{
		Partition:      partition,
		Frontier:       d.frontier,
		Last:           d.last,
		Lag:            max(0, d.last-d.frontier),
		Unfinished:     max(0, d.last-d.position) + d.pending,
		InFlight:       max(0, d.pending-d.waiting-d.expired),
		Retrying:       d.waiting + d.expired + replayed,
		Behind:         d.inLine + replayed,
		PutOff:         d.putOff,
		Missed:         d.missed,
		WaitingForTime: d.forTime,
		WaitingForKey:  d.parkedForKey,
	}
	idleBacklog := d.estimateIdleBacklog(g, info.InFlight)
	if idleBacklog > 0 {
		info.WaitingForKey = max(0, min(d.inLine, info.Retrying-info.WaitingForTime)-idleBacklog)
		info.EstimatedByKey = true
	}
	info.Ready = info.Retrying - info.WaitingForTime - info.WaitingForKey
	info.NotReached = info.Unfinished - info.InFlight - info.Retrying
	info.Estimated = info.Behind > 0 || d.parkedDue > 0
	if oldest, err := strconv.ParseInt(d.oldestUnfinished, 10, 64); err == nil {
		info.OldestUnfinished = time.UnixMicro(oldest).UTC()
	}
	return info
}

// estimateIdleBacklog returns how many queued events are waiting for a handler rather than for their key. It assumes
// that every key's queue (lane) is equally long, and scales the number of queued events by the fraction of per-key
// concurrency slots that are free.
func (d *description) estimateIdleBacklog(g *rheo.GroupInfo, inFlight int64) int64 {
	const eventsPerSlot = 100 // must match count_idle_backlog.sql in pgstore
	c := &g.Config
	hasKeyRule := c.Ordering == rheo.OrderingKey || c.MaxPerKey > 0
	// While some keys are rate-limited, assume that the idle ones will also hit their limit as soon as they are
	// fetched.
	isRateBound := c.RatePerKey.Events > 0 && d.queuedLanes < d.lanes
	if d.queuedLanes == 0 || isRateBound || c.Ordering == rheo.OrderingPartition || !hasKeyRule && !g.HasLimits {
		return 0
	}
	slotsPerKey := int64(max(c.MaxPerKey, 1))
	free := d.queuedLanes*slotsPerKey - inFlight
	if c.Ordering == rheo.OrderingKey { // an ordered key can have many events in flight, which makes free too low
		free = max(free, d.idleLanes)
	}
	backlog := int64(float64(d.inLine) * float64(free) / float64(d.lanes*slotsPerKey))
	if d.queuedLanes == 1 { // a hot key is briefly idle between an acknowledgement and the next fetch
		return min(backlog, eventsPerSlot*(free-1))
	}
	return backlog
}
