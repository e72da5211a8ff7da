package mongostore

import (
	"context"
	"iter"
	"maps"
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
)

// This file reads the events for a fetch. To save a round trip, the command that checks for new events also returns
// them, together with the events that are due for a retry. By the time the fetch has leased its events, they are
// usually in memory.
//
// Reading ahead is only an optimization, and affects nothing but the number of round trips (TestCommands). Read,
// however, must return every requested event that the store has, because package delivery marks a leased event as
// finished if it cannot be found.

// commitReader is a [delivery.Reader] that first tries the commits that its fetch has read ahead.
type commitReader struct {
	storage *groupStorage
	found   loadedCommits
}

// readAhead reads each partition's new events, up to limit beyond its cached end, and updates the cached ends. The same
// command reads up to limit events that are due for a retry.
func (g *groupStorage) readAhead(ctx context.Context, rows []delivery.Row, limit int, now time.Time) (delivery.Reader, error) {
	const maxCommits = 1000
	s := g.group.stream
	var found []*commit
	err := g.walkCommits(ctx, g.newCommitSource(), s.log, listLikelyEvents(rows, int64(limit), now.UnixMicro()), maxCommits, func(c *commit) bool {
		found = append(found, c)
		s.raiseLast(c.Partition, c.Last)
		return true
	})
	mayBeCutShort := len(found) == maxCommits || countBytes(found) > maxReplyBytes/2
	if err == nil && mayBeCutShort { // a truncated reply says nothing about the later partitions
		err = g.updateLasts(ctx, s)
	}
	return commitReader{g, newLoadedCommits(found)}, err
}

// listLikelyEvents guesses which events a fetch of up to limit events will lease from these ledgers.
func listLikelyEvents(rows []delivery.Row, limit, now int64) []eventRange {
	var ranges []eventRange
	roomForDue := limit
	for _, r := range rows {
		ranges = append(ranges, eventRange{r.Partition, add(r.Cursor, 1), add(max(r.Last, r.Cursor), limit)})
		if r.Ledger.Due() > now {
			continue
		}
		for run := range r.Ledger.All() { // a run is a range of unfinished events with the same due time
			n := min(run.To-run.From+1, roomForDue)
			if run.At <= now && n > 0 {
				ranges = append(ranges, eventRange{r.Partition, run.From, run.From + n - 1})
				roomForDue -= n
			}
		}
	}
	return joinRanges(ranges)
}

const maxReplyBytes = 16 << 20

func countBytes(commits []*commit) (n int) {
	for _, c := range commits {
		n += c.countBytes()
	}
	return n
}

// manyKeys is the size from which a read of keys leaves out the payloads. A smaller read is usually for events that are
// about to be delivered, so it pays to cache their commits.
const manyKeys = 1000

// Read implements [delivery.Reader].
func (g *groupStorage) Read(ctx context.Context, r delivery.ReadRequest) error {
	return commitReader{storage: g}.Read(ctx, r)
}

// Read implements [delivery.Reader].
func (c commitReader) Read(ctx context.Context, r delivery.ReadRequest) error {
	s := c.storage.group.stream
	missing := int64(0)
	ranges := make([]eventRange, len(r.Ranges))
	for i, wanted := range r.Ranges {
		missing += wanted.To - wanted.From + 1
		ranges[i] = eventRange{wanted.Partition, wanted.From, wanted.To}
	}
	hasRoom := true
	receive := func(found *commit) bool {
		for _, part := range intersectRanges(delivery.RangesIn(r.Ranges, found.Partition), found.First, found.Last) {
			for sequence := part.From; sequence <= part.To && hasRoom; sequence++ {
				entry := &found.Events[sequence-found.First]
				// Trim clears every field. An erased event keeps its timestamp, and a read of keys has no payloads.
				exists := entry.At != 0 || entry.Payload != "" || entry.Key != ""
				if exists {
					e := found.eventAt(sequence)
					missing--
					hasRoom = r.Receive(&e)
				}
			}
		}
		return hasRoom
	}
	if c.found.hasAll(s, ranges) {
		for _, name := range slices.SortedFunc(maps.Keys(c.found), func(a, b partitionName) int { return a.partition - b.partition }) {
			for _, found := range c.found[name] {
				receive(found)
			}
		}
		return nil
	}
	source := c.storage.newCommitSource()
	source.keysOnly = r.KeysOnly && missing >= manyKeys
	// Trim moves events from the log to the retained copies, so reading in this order cannot miss an event.
	for _, log := range []string{s.log, keptLog(s.log)} {
		err := c.storage.walkCommits(withoutSession(ctx), source, log, ranges, allCommits, receive)
		if err != nil || missing <= 0 || !hasRoom {
			return err
		}
	}
	return nil
}

// Select implements [delivery.Storage]. It reads only the commits that may contain a matching event.
//
// It uses the local read concern. After a failover, the new primary's majority reads can lag behind what the old
// primary returned, but its local data includes everything that was majority-committed.
func (g *groupStorage) Select(ctx context.Context, where []store.Predicate, ranges []delivery.Range, limit int) ([]*ledger.Selection, error) {
	s := g.group.stream
	q := &query{QueryPlan: storequery.PlanQuery(store.QueryRequest{Where: where, Limit: limit}, len(s.lasts)), store: g.mongoStore, stream: s}
	source := commitSource{
		collection: g.collections.log.Clone(options.Collection().SetReadConcern(readconcern.Local())),
		content:    q.filterContent(),
		batchSize:  g.estimateCommits(limit) + int64(len(ranges)),
	}
	byPartition := make(map[int]store.Range, len(ranges))
	for _, r := range ranges {
		byPartition[r.Partition] = store.Range{From: r.From, To: r.To}
	}
	return storeparts.SelectTogether(where, byPartition, limit, func(within map[int]store.Range) iter.Seq2[*rheo.Event, error] {
		return func(yield func(*rheo.Event, error) bool) {
			var wanted []eventRange
			for _, partition := range slices.Sorted(maps.Keys(within)) {
				wanted = append(wanted, eventRange{partition, within[partition].From, within[partition].To})
			}
			var commits, events int64
			err := g.walkCommits(withoutSession(ctx), source, s.log, wanted, allCommits, func(c *commit) bool {
				commits++
				events += int64(len(c.Events))
				g.eventsPerCommit.Store(events / commits)
				r := within[c.Partition]
				for sequence := max(r.From, c.First); sequence <= min(r.To, c.Last); sequence++ {
					e := c.eventAt(sequence)
					if !yield(&e, nil) {
						return false
					}
				}
				return true
			})
			if err != nil {
				yield(nil, err)
			}
		}
	})
}

// estimateCommits converts a number of events to a number of commits. The server's batch size counts commits, and a
// single commit can hold a thousand events.
func (g *groupStorage) estimateCommits(events int) int64 {
	return int64(events) / max(g.eventsPerCommit.Load(), 1)
}
