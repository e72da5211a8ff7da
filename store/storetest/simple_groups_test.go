package storetest_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeconfig"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

type simpleGroup struct {
	config    rheo.GroupConfig
	pause     storekit.Pause
	createdAt time.Time
	seenAt    time.Time
	missed    []int64 // by partition
	turn      int
	start     []int64
	cursor    []int64                // the highest sequence that the group has had, by partition
	events    map[place]*simpleEvent // the unfinished and the dead ones
}

type place struct {
	partition int
	sequence  int64
}

type simpleEvent struct {
	leased, dead bool
	attempt      int
	at           time.Time // of the next attempt, of the end of the lease, or when it became a dead letter
	reason       string
	leaseID      string
	consumer     string
	strikes      int
	alone        bool
	isDelayed    bool
}

func (g *simpleGroup) restart(b *simpleStore) {
	for at, e := range g.events {
		switch {
		case b.has("attempts are forgotten") && !e.dead:
			e.attempt = 0
		case b.has("strikes are forgotten"):
			e.strikes = 0
		case b.has("delays are forgotten") && !e.leased && !e.dead:
			e.at = time.Time{}
		case b.has("dead letters are forgotten") && e.dead, b.has("leased events are lost") && e.leased, b.has("released events are lost") && !e.dead && !e.leased:
			delete(g.events, at)
		}
	}
	if b.has("the configuration is forgotten") {
		g.config.MaxRetryDelay = time.Hour
	}
	if b.has("a pause is forgotten") {
		g.pause = storekit.Pause{}
	}
	if b.has("a seek is forgotten") {
		g.cursor = slices.Clone(g.start)
	}
}

func (b *simpleStore) EnsureGroup(ctx context.Context, stream, name string, c rheo.GroupConfig, after []int64) error {
	s, _, err := b.lock(ctx, stream, "")
	if err != nil {
		return err
	}
	defer b.mu.Unlock()
	again := b.has("a group is created again")
	if g := s.groups[name]; g != nil && !again && !(b.has("a new group is created again") && g.createdAt.Equal(b.now())) {
		if b.has("another configuration is ignored") {
			return nil
		}
		if b.has("EnsureGroup ends a pause") {
			g.pause = storekit.Pause{}
		}
		merged, err := storeconfig.MergeGroupConfig(&g.config, c)
		if err == nil {
			g.config = merged
		}
		return err
	}
	c, err = storeconfig.MergeGroupConfig(nil, c)
	if err != nil {
		return err
	}
	if b.has("retry delays are not stored") {
		c.MinRetryDelay, c.MaxRetryDelay = time.Second, time.Hour
	}
	g := &simpleGroup{
		config: c, createdAt: b.now(), seenAt: b.now(), start: slices.Clone(after), missed: make([]int64, len(s.log)),
		events: make(map[place]*simpleEvent),
	}
	for p := range s.log {
		if !b.has("a new group misses removed events") {
			g.start[p] = max(g.start[p], s.first[p]-1)
		}
	}
	if b.has("every group starts at the end") {
		for p := range s.log {
			g.start[p] = int64(len(s.log[p]))
		}
	}
	if b.has("a group starts at most at the end") {
		for p := range s.log {
			g.start[p] = min(g.start[p], int64(len(s.log[p])))
		}
	}
	g.cursor = slices.Clone(g.start)
	if b.has("groups share their progress") {
		for _, other := range s.groups {
			g = other
		}
	}
	s.groups[name] = g
	return nil
}

func (b *simpleStore) Groups(ctx context.Context, stream string, names ...string) ([]rheo.GroupInfo, error) {
	s, _, err := b.lock(ctx, stream, "")
	if err != nil {
		return nil, err
	}
	defer b.mu.Unlock()
	var infos []rheo.GroupInfo
	for _, name := range slices.Sorted(maps.Keys(s.groups)) {
		if len(names) == 0 || slices.Contains(names, name) || b.has("names of groups are ignored") {
			infos = append(infos, b.describeGroup(s, name))
		}
	}
	if b.has("groups are not sorted") {
		slices.Reverse(infos)
	}
	return infos, nil
}

func (b *simpleStore) describeGroup(s *simpleStream, name string) rheo.GroupInfo {
	g := s.groups[name]
	info := rheo.GroupInfo{
		Stream: s.name, Name: name, Config: g.config, CreatedAt: g.createdAt, Idle: b.now().Sub(g.seenAt), DeadLetters: int64(len(g.deadPlaces())),
	}
	g.pause.AddTo(&info, b.now())
	for p := range s.log {
		info.Partitions = append(info.Partitions, b.describePartition(s, g, p))
	}
	storeparts.SumPartitions(&info)
	return info
}

// openSequences returns the events that are neither finished nor dead.
func (g *simpleGroup) openSequences(partition int) []int64 {
	var open []int64
	for at, e := range g.events {
		if at.partition == partition && !e.dead {
			open = append(open, at.sequence)
		}
	}
	slices.Sort(open)
	return open
}

func (b *simpleStore) describePartition(s *simpleStream, g *simpleGroup, p int) rheo.PartitionInfo {
	now, open := b.now(), g.openSequences(p)
	missed := max(0, s.first[p]-1-g.cursor[p])
	info := rheo.PartitionInfo{Partition: p, Frontier: g.cursor[p] + missed, Last: int64(len(s.log[p])), Missed: g.missed[p] + missed}
	if len(open) > 0 && !b.has("unfinished events do not hold the frontier") {
		info.Frontier = open[0] - 1
	}
	for at, e := range g.events {
		if b.has("dead letters hold the frontier") && e.dead && at.partition == p {
			info.Frontier = min(info.Frontier, at.sequence-1)
		}
	}
	for _, sequence := range open {
		e := g.events[place{p, sequence}]
		if e.leased && (now.Before(e.at) || b.has("expired leases are in flight")) {
			info.InFlight++
		} else {
			info.Retrying++
		}
	}
	info.Unfinished = info.InFlight + info.Retrying
	if !b.has("new events are not unfinished") {
		info.Unfinished += max(0, info.Last-g.cursor[p]-missed)
	}
	info.Lag = max(0, info.Last-info.Frontier)
	if b.has("the frontier starts at 0") && info.Frontier == g.start[p] {
		info.Frontier, info.Lag = 0, info.Last
	}
	if info.Lag > 0 && !b.has("the oldest unfinished event is not known") && s.hasEvent(place{p, info.Frontier + 1}) {
		info.OldestUnfinished = s.log[p][info.Frontier].Timestamp
	}
	return info
}

func receiptOf(at place) string { return fmt.Sprintf("%d-%d", at.partition, at.sequence) }

// findLeased returns the event for which a lease is valid.
func (b *simpleStore) findLeased(g *simpleGroup, l *store.Lease, use string) (*simpleEvent, place, error) {
	at := place{l.Partition, l.Sequence}
	e := g.events[at]
	if e == nil || !e.leased || (e.leaseID != l.ID && !b.has(use+" accepts an old lease")) || b.has("an expired lease is lost") && !b.now().Before(e.at) {
		return nil, at, storeparts.ErrLeaseLost
	}
	if l.Receipt != receiptOf(at) && !b.has("receipts are ignored") {
		return nil, at, fmt.Errorf("%w: %w", rheo.ErrStaleLease, store.ErrReceiptMismatch)
	}
	return e, at, nil
}

func (b *simpleStore) Renew(ctx context.Context, r store.RenewRequest) ([]error, error) {
	_, g, err := b.lock(ctx, r.Stream, r.Group)
	if err != nil {
		return nil, err
	}
	defer b.mu.Unlock()
	results := make([]error, len(r.Leases))
	for i := range r.Leases {
		e, _, err := b.findLeased(g, &r.Leases[i], "renew")
		if err != nil {
			results[i] = err
			if b.has("a lost lease ends the batch") {
				break
			}
			continue
		}
		until := b.now().Add(r.LeaseDuration)
		switch {
		case b.has("a renewal adds to the old end"):
			e.at = e.at.Add(r.LeaseDuration)
		case b.has("a renewal does nothing"), b.has("a renewal never shortens a lease") && until.Before(e.at):
		default:
			e.at = until
		}
		if !b.has("a suspect stays alone forever") {
			e.alone = e.alone && r.Leases[i].Alone
		}
	}
	return results, nil
}

// FindDue implements [store.DueFinder].
func (b *simpleStore) FindDue(_ context.Context, groups []store.GroupName) (due []store.GroupName, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, name := range groups {
		s := b.streams[b.streamKey(name.Stream)]
		if s == nil || s.groups[name.Group] == nil || b.isDue(s, s.groups[name.Group]) {
			due = append(due, name)
		}
	}
	return due, nil
}

func (b *simpleStore) isDue(s *simpleStream, g *simpleGroup) bool {
	if b.has("FindDue does not see retries") || g.pause.IsActive(b.now()) {
		return false
	}
	for p := range s.log {
		open := g.openSequences(p)
		isLeased := func(sequence int64) bool {
			return g.events[place{p, sequence}].leased && b.now().Before(g.events[place{p, sequence}].at)
		}
		if g.config.Ordering == rheo.OrderingPartition && slices.ContainsFunc(open, isLeased) {
			continue
		}
		if g.cursor[p] < int64(len(s.log[p])) {
			return true
		}
		for _, sequence := range g.openSequences(p) {
			if !b.now().Before(g.events[place{p, sequence}].at) {
				return true
			}
		}
	}
	return false
}

func (b *simpleStore) PauseGroup(ctx context.Context, stream, name, reason string, until time.Time) error {
	_, g, err := b.lock(ctx, stream, name)
	if err != nil {
		return err
	}
	defer b.mu.Unlock()
	if b.has("a pause never ends") {
		until = time.Time{}
	}
	g.pause = storekit.NewPause(reason, until)
	return nil
}
