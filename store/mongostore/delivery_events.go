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
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file reads events for a fetch. To save a round trip, the fetch reads ahead: the command that finds out whether
// there are new events also returns them, together with the events that are due for a retry. When the fetch has leased
// events, they are usually in memory already.
//
// What is read ahead is only a guess, so a change to it costs or saves only commands (TestCommands). But Read must pass on each event that the store
// has, because package delivery finishes a leased event that it cannot find.

// commitReader is a [delivery.Reader] that has the commits which its fetch has just read.
type commitReader struct {
	storage *groupStorage
	found   loadedCommits
}

// readAhead looks for up to limit new events in each partition, and notes the ends that it finds. The same command reads up to limit due events.
func (g *groupStorage) readAhead(ctx context.Context, rows []delivery.Row, limit int, now time.Time) (delivery.Reader, error) {
	const maxCommits = 1000
	s := g.group.stream
	var found []*commit
	err := g.walkCommits(ctx, s.log, listLikelyEvents(rows, int64(limit), now.UnixMicro()), maxCommits, func(c *commit) bool {
		found = append(found, c)
		s.raiseLast(c.Partition, c.Last)
		return true
	})
	mayBeCutShort := len(found) == maxCommits || countBytes(found) > maxReplyBytes/2
	if err == nil && mayBeCutShort { // so it says nothing about the later partitions
		err = g.updateLasts(ctx, s)
	}
	return commitReader{g, newLoadedCommits(found)}, err
}

// listLikelyEvents returns the events that a fetch of limit events will probably lease in the ledgers.
func listLikelyEvents(rows []delivery.Row, limit, now int64) []eventRange {
	var ranges []eventRange
	roomForDue := limit
	for _, r := range rows {
		ranges = append(ranges, eventRange{r.Partition, add(r.Cursor, 1), add(max(r.Last, r.Cursor), limit)})
		if r.Ledger.Due() > now {
			continue
		}
		for run := range r.Ledger.All() { // a run is a range of unfinished events, which are due at the same time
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
				exists := entry.At != 0 || entry.Payload != "" // an erased event still has its time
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
	for _, log := range []string{s.log, keptLog(s.log)} { // Trim moves events in this direction
		err := c.storage.walkCommits(withoutSession(ctx), log, ranges, allCommits, receive)
		if err != nil || missing <= 0 || !hasRoom {
			return err
		}
	}
	return nil
}

// Select implements [delivery.Storage]. It reads only the commits that can have a selected event.
//
// The majority reads of a new primary can be older than those of the old one. But it has all that a majority had, so Select reads its own data.
func (g *groupStorage) Select(ctx context.Context, where []store.Predicate, ranges []delivery.Range, limit int) ([]*ledger.Selection, error) {
	s := g.group.stream
	q := &query{QueryPlan: storekit.PlanQuery(store.QueryRequest{Where: where, Limit: limit}, len(s.lasts)), store: g.mongoStore, stream: s}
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
			err := g.walkCommitsIn(withoutSession(ctx), source, s.log, wanted, allCommits, func(c *commit) bool {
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

// estimateCommits returns how many commits probably have so many events. The server counts a reply in commits, and one
// commit can have a thousand events.
func (g *groupStorage) estimateCommits(events int) int64 {
	return int64(events) / max(g.eventsPerCommit.Load(), 1)
}
