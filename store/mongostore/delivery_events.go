package mongostore

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file reads events for a fetch. To save a round trip, the fetch reads ahead: the command that finds out whether
// there are new events also returns them, together with the events that are due for a retry. After the ledgers are
// swapped, the events are usually in memory already.

// commitReader is a [delivery.Reader] that has the commits which its fetch has just read.
type commitReader struct {
	storage *groupStorage
	found   loadedCommits
}

// readAhead looks for up to limit new events in each partition. The same command reads the other events that the fetch probably needs next.
func (g *groupStorage) readAhead(ctx context.Context, rows []delivery.Row, limit int, now time.Time) (delivery.Reader, error) {
	const maxCommits = 1000
	s := g.group.stream
	var ranges []eventRange
	again := int64(limit)
	for _, r := range rows {
		ranges = append(ranges, eventRange{r.Partition, add(r.Cursor, 1), add(max(r.Last, r.Cursor), int64(limit))})
		if r.Ledger.Due() > now.UnixMicro() {
			continue
		}
		for run := range r.Ledger.All() {
			if n := min(run.To-run.From+1, again); run.At <= now.UnixMicro() && n > 0 {
				ranges = append(ranges, eventRange{r.Partition, run.From, run.From + n - 1})
				again -= n
			}
		}
	}
	var found []*commit
	err := g.walkCommits(ctx, s.log, joinRanges(ranges), maxCommits, func(c *commit) bool {
		found = append(found, c)
		s.setLast(c.Partition, c.Last)
		return true
	})
	if err == nil && len(found) > 0 && (len(found) == maxCommits || countBytes(found) > maxReplyBytes/2) {
		err = g.updateLasts(ctx, s) // the reply may have had no room for later partitions
	}
	return commitReader{g, newLoadedCommits(found)}, err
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
		missing = missing + wanted.To - wanted.From + 1
		ranges[i] = eventRange{wanted.Partition, wanted.From, wanted.To}
	}
	hasRoom := true
	receive := func(found *commit) bool {
		for _, part := range intersectRanges(delivery.RangesIn(r.Ranges, found.Partition), found.First, found.Last) {
			for sequence := part.From; sequence <= part.To && hasRoom; sequence++ {
				if entry := &found.Events[sequence-found.First]; entry.At != 0 || entry.Payload != "" { // an erased event still has its time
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
		if err := c.storage.walkCommits(withoutSession(ctx), log, ranges, 0, receive); err != nil || missing <= 0 || !hasRoom {
			return err
		}
	}
	return nil
}

// walkCommits calls visit with the commits that have events of the ranges, in order, until it returns false. If most is not 0, it reads only one reply with
// at most so many commits.
//
// The cache may have commits from before a restore. So walkCommits always asks the server, which leaves out the events of those that are still the same.
func (g *groupStorage) walkCommits(ctx context.Context, log string, ranges []eventRange, most int64, visit func(*commit) bool) error {
	s := g.group.stream
	erasedAt := s.erasedAt.Load()
	cached := make(map[int64]*commit)
	widened := slices.Clone(ranges) // to whole commits, so that the ranges of one commit join: MongoDB plans each filter by itself
	count := int64(0)
	for i, r := range ranges {
		count = add(count, add(r.to-r.from, 1))
		for c := s.commits.findCommit(log, r.partition, r.from); c != nil && c.First <= r.to; c = s.commits.findCommit(log, r.partition, c.Last+1) {
			cached[c.revision()] = c
			widened[i].from = min(widened[i].from, c.First)
			widened[i].to = max(widened[i].to, c.Last)
		}
	}
	var filters bson.A
	for _, r := range joinRanges(widened) {
		filters = append(filters, r.selectCommits(log))
	}
	delete(cached, 0)
	o := options.Find().SetSort(bson.D{{Key: "partition", Value: 1}, {Key: "last", Value: 1}}).SetProjection(projectUnless(slices.Collect(maps.Keys(cached))))
	if most > 0 {
		o.SetLimit(-min(count, most)) // a negative limit asks for a single reply
	} else {
		o.SetBatchSize(int32(min(count, 10*store.MaxBatch)) + 1)
	}
	cursor, err := g.collections.log.Find(ctx, anyOf(filters), o)
	if err != nil {
		return g.readError(ctx, err)
	}
	defer func() { _ = cursor.Close(ctx) }() // if it fails, the server closes the cursor later
	for cursor.Next(ctx) {
		c := new(commit)
		if err := cursor.Decode(c); err != nil {
			return g.readError(ctx, err)
		}
		if c.Last == closedLast {
			return g.forgetStream(c.Stream)
		}
		if same := cached[c.revision()]; same != nil && same.ID == c.ID {
			c = same
		} else if err := c.checkContent(); err != nil {
			return err
		} else {
			s.cacheCommits([]*commit{c}, erasedAt)
		}
		if !visit(c) {
			return nil
		}
	}
	return g.readError(ctx, cursor.Err())
}

// revision returns a number that changes with the content of the commit, or 0 if there is none.
func (c *commit) revision() int64 { return cmp.Or(c.Edit, c.Token) }

// projectUnless returns a projection that leaves out the events of the commits with these revisions.
func projectUnless(revisions []int64) bson.D {
	if len(revisions) == 0 {
		return withoutHashes
	}
	isKnown := bson.D{{Key: "$in", Value: bson.A{bson.D{{Key: "$ifNull", Value: bson.A{"$edit", "$token"}}}, revisions}}}
	var projection bson.D
	for _, field := range []string{"stream", "partition", "first", "last", "token", "oldest", "newest", "born", "trimmed", "edit"} {
		projection = append(projection, bson.E{Key: field, Value: 1})
	}
	for _, field := range []string{"ids", "events"} {
		projection = append(projection, bson.E{Key: field, Value: bson.D{{Key: "$cond", Value: bson.A{isKnown, "$$REMOVE", "$" + field}}}})
	}
	return projection
}

// Select implements [delivery.Storage]. It reads only the commits that can have a selected event, one partition after the other.
//
// The majority reads of a new primary can be older than those of the old one. But it has all that a majority had, so Select reads its own data.
func (g *groupStorage) Select(ctx context.Context, where []store.Predicate, ranges []delivery.Range, limit int) ([]*ledger.Selection, error) {
	s := g.group.stream
	q := &query{QueryPlan: storekit.PlanQuery(store.QueryRequest{Where: where, Limit: limit}, len(s.lasts)), store: g.mongoStore, stream: s, isLocal: true}
	return delivery.SelectEach(where, ranges, limit, func(r delivery.Range) iter.Seq2[*rheo.Event, error] {
		return func(yield func(*rheo.Event, error) bool) {
			filter := append(q.filterRange(r.Partition, r.From, r.To), q.filterContent()...)
			err := q.eachCommit(withoutSession(ctx), filter, bson.D{{Key: "first", Value: 1}}, func(c *commit) (done bool) {
				for sequence := max(r.From, c.First); sequence <= min(r.To, c.Last) && !done; sequence++ {
					e := c.eventAt(sequence)
					done = !yield(&e, nil)
				}
				return done
			})
			if err != nil {
				yield(nil, err)
			}
		}
	})
}
