package mongostore

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/storekit"
)

// appendRun puts the events of one or more calls into the log, as one commit for each partition.
type appendRun struct {
	store      *mongoStore
	stream     *stream
	partitions []*partitionAppend // ascending
	expected   map[int]int64      // see store.AppendRequest
	unclear    bool               // an insert may have stored events, and we have not looked yet what the log has
}

// partitionAppend has the events for one partition.
type partitionAppend struct {
	partition int
	events    []*pendingEvent // only one with each ID
	byID      map[string]*pendingEvent
	token     int64 // of our commits
	last      int64 // the sequence of the partition's last event, as far as we know
	lastFound bool  // the log has this event
}

// runAppends puts the events of the calls into the log.
func (m *mongoStore) runAppends(ctx context.Context, s *stream, calls []*appendCall, expected map[int]int64) error {
	a, err := m.newAppendRun(s, calls, expected)
	if err != nil {
		return err
	}
	return a.run(ctx)
}

// newAppendRun returns ErrConflict if two calls have events with the same ID and another content. Then each call must run alone.
func (m *mongoStore) newAppendRun(s *stream, calls []*appendCall, expected map[int]int64) (*appendRun, error) {
	a := &appendRun{store: m, stream: s, expected: expected}
	byPartition := make(map[int]*partitionAppend)
	for _, call := range calls {
		for _, e := range call.events {
			p := byPartition[e.partition]
			if p == nil {
				p = &partitionAppend{partition: e.partition, byID: make(map[string]*pendingEvent), token: newToken(), last: s.last(e.partition)}
				byPartition[e.partition] = p
				a.partitions = append(a.partitions, p)
			}
			if e.sameAs = p.byID[e.id]; e.sameAs == nil {
				p.byID[e.id] = e
				p.events = append(p.events, e)
			} else if err := e.checkDuplicate(&e.sameAs.given); err != nil {
				return nil, err
			}
		}
	}
	slices.SortFunc(a.partitions, func(x, y *partitionAppend) int { return cmp.Compare(x.partition, y.partition) })
	return a, nil
}

// newToken returns a random number, so that a writer recognizes what it has written.
func newToken() int64 {
	for {
		if token := rand.Int64(); token != 0 {
			return token
		}
	}
}

// run looks which events are new, and inserts them after the last event of each partition. If another writer was faster, it
// starts again.
func (a *appendRun) run(ctx context.Context) error {
	var pause retryPause
	for lostReplies := 0; ; {
		missing, err := a.findMissing(ctx)
		if err != nil {
			return addDoubt(err, a.unclear)
		}
		if len(missing) == 0 {
			return nil
		}
		err = a.insertCommits(ctx, missing)
		switch {
		case err == nil:
			return nil
		case onlyDuplicates(err): // another writer has taken the place of a commit
			a.unclear = len(missing) > 1 // the others are in the log
		case a.store.mayBeDone(ctx, err):
			a.unclear = true
			lostReplies++
			if lostReplies > maxLostReplies || hasConcernError(err) {
				return a.store.writeError(ctx, err)
			}
		default:
			// MongoDB may have refused one commit and inserted the others.
			a.unclear = len(missing) > 1 && a.findEvents(ctx, missing) != nil
			return addDoubt(a.store.writeError(ctx, err), a.unclear)
		}
		if err := pause.wait(ctx); err != nil {
			return addDoubt(err, a.unclear)
		}
	}
}

// findMissing returns the partitions that lack some of the events. It returns ErrConflict if the log has another event with the same
// ID, or another last event than expected.
func (a *appendRun) findMissing(ctx context.Context) ([]*partitionAppend, error) {
	if incomplete := a.incompletePartitions(); len(incomplete) > 0 {
		if err := a.findEvents(ctx, incomplete); err != nil {
			return nil, err
		}
		a.unclear = false
	}
	if err := a.readDuplicates(ctx); err != nil {
		return nil, err
	}
	missing := a.incompletePartitions()
	for _, p := range missing {
		if want, ok := a.expected[p.partition]; ok && want != p.last {
			return nil, storekit.UnexpectedLast(p.partition, want, p.last)
		}
	}
	return missing, nil
}

func (a *appendRun) incompletePartitions() []*partitionAppend {
	var missing []*partitionAppend
	for _, p := range a.partitions {
		if len(p.missingEvents()) > 0 {
			missing = append(missing, p)
		}
	}
	return missing
}

func (p *partitionAppend) missingEvents() []*pendingEvent {
	var missing []*pendingEvent
	for _, e := range p.events {
		if e.sequence == 0 {
			missing = append(missing, e)
		}
	}
	return missing
}

// foundCommit is a commit without its events.
type foundCommit struct {
	Partition int      `bson:"partition"`
	First     int64    `bson:"first"`
	Last      int64    `bson:"last"`
	Token     int64    `bson:"token"`
	Born      int64    `bson:"born"`
	IDs       []string `bson:"ids"`
}

var foundCommitFields = bson.D{
	{Key: "_id", Value: 0},
	{Key: "partition", Value: 1},
	{Key: "first", Value: 1},
	{Key: "last", Value: 1},
	{Key: "token", Value: 1},
	{Key: "born", Value: 1},
	{Key: "ids", Value: 1},
}

// findEvents reads which IDs the log has, and where each partition ends. That usually takes one command. It looks for the ends first if others
// have appended much, or if the log lacks an event that this process has seen, as after a failover.
func (a *appendRun) findEvents(ctx context.Context, partitions []*partitionAppend) error {
	const fewCommits = 30
	limit := 2*len(partitions) + fewCommits
	found, err := a.findCommits(ctx, partitions, limit)
	if err != nil {
		return err
	}
	isShorter := len(found) < limit && slices.ContainsFunc(partitions, func(p *partitionAppend) bool { return p.last > 0 && !p.lastFound })
	if isShorter {
		a.stream.forgetLog()
	}
	if isShorter || len(found) == limit {
		for _, p := range partitions {
			if err := a.store.readLast(ctx, a.stream, p.partition); err != nil {
				return err
			}
			p.last = a.stream.last(p.partition)
		}
		if found, err = a.findCommits(ctx, partitions, 0); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(partitions, func(p *partitionAppend) bool { return !p.lastFound }) ||
		slices.ContainsFunc(found, func(c foundCommit) bool { return a.stream.isOther(c.Born) }) { // no commit shows that the stream is still there
		if _, err := a.store.findSameStream(ctx, a.stream.name, a.stream.identity); err != nil {
			return err
		}
	}
	if err := a.awaitJournal(ctx, found); err != nil {
		return err
	}
	for i := range found {
		a.findPartition(found[i].Partition).noteCommit(&found[i], a.stream.first(found[i].Partition))
	}
	return nil
}

// findCommits reads up to limit commits that have one of the IDs, or the last event that we know of, or later ones. 0 means no limit.
func (a *appendRun) findCommits(ctx context.Context, partitions []*partitionAppend, limit int) ([]foundCommit, error) {
	var filters bson.A
	for _, p := range partitions {
		filter := func(field string, value any) bson.D {
			return bson.D{{Key: "stream", Value: a.stream.log}, {Key: "partition", Value: p.partition}, {Key: field, Value: value}}
		}
		var ids []string
		for _, e := range p.missingEvents() {
			ids = append(ids, e.id)
		}
		filters = append(filters, filter("last", bson.D{{Key: "$gte", Value: p.last}}), filter("ids", bson.D{{Key: "$in", Value: ids}}))
		p.lastFound = false
	}
	cursor, err := a.store.collections.log.Find(ctx, anyOf(filters), options.Find().SetProjection(foundCommitFields).SetLimit(int64(limit)))
	var found []foundCommit
	if err == nil {
		err = cursor.All(ctx, &found)
	}
	if err != nil {
		return nil, a.store.readError(ctx, err)
	}
	for i := range found {
		if found[i].Last == closedLast {
			return nil, a.store.forgetStream(a.stream.log)
		}
		if p := a.findPartition(found[i].Partition); found[i].Last >= p.last {
			p.lastFound = true
		}
	}
	return found, nil
}

func (a *appendRun) findPartition(partition int) *partitionAppend {
	at, _ := slices.BinarySearchFunc(a.partitions, partition, func(p *partitionAppend, partition int) int { return cmp.Compare(p.partition, partition) })
	return a.partitions[at]
}

// awaitJournal returns when the commits are durable, if they have some of the events. A replica set shows only what a majority has. But a
// single server also shows what is not in its journal yet. A write waits for the journal, even if it changes nothing.
func (a *appendRun) awaitJournal(ctx context.Context, found []foundCommit) error {
	if !slices.ContainsFunc(found, func(c foundCommit) bool {
		p := a.findPartition(c.Partition)
		return slices.ContainsFunc(c.IDs, func(id string) bool { return p.byID[id] != nil })
	}) {
		return nil
	}
	if isReplicated, err := a.store.hasTransactions(ctx); err != nil || isReplicated {
		return err
	}
	_, err := a.store.collections.log.DeleteOne(ctx, bson.D{{Key: "_id", Value: ""}})
	return a.store.writeError(ctx, err)
}

// noteCommit takes over what a commit says about the events and the end of the partition, whose first event has the sequence first.
func (p *partitionAppend) noteCommit(c *foundCommit, first int64) {
	p.last = max(p.last, c.Last)
	for i, id := range c.IDs {
		if e := p.byID[id]; e != nil && e.sequence == 0 && c.First+int64(i) >= first {
			e.sequence = c.First + int64(i)
			if c.Token != p.token {
				e.isDuplicate, e.entry = true, nil
			}
		}
	}
}

// insertCommits adds a commit with the missing events to each of the partitions. After an error, some of the partitions may have
// theirs.
func (a *appendRun) insertCommits(ctx context.Context, partitions []*partitionAppend) error {
	commits := make([]*commit, len(partitions))
	for i, p := range partitions {
		commits[i] = a.newCommit(p)
	}
	if _, err := a.store.collections.log.InsertMany(ctx, commits, options.InsertMany().SetOrdered(false)); err != nil {
		return err
	}
	for i, p := range partitions {
		for j, e := range p.missingEvents() {
			e.sequence = commits[i].First + int64(j)
		}
		a.stream.setLast(p.partition, commits[i].Last)
		commits[i].Hashes = nil
		a.stream.commits.add(commits[i])
	}
	return nil
}

// newCommit returns a commit with the missing events of a partition.
func (a *appendRun) newCommit(p *partitionAppend) *commit {
	var ids []string
	var entries []entry
	for _, e := range p.missingEvents() {
		ids, entries = append(ids, e.id), append(entries, *e.entry)
	}
	c := newCommit(a.stream.log, p.partition, p.last+1, ids, entries)
	c.Token, c.Born = p.token, a.stream.createdAt.UnixMicro()
	if a.store.schema.hasPayloadIndex.Load() {
		const bytesPerHash = 18
		if c.Hashes = hashValues(entries); c.countBytes()+bytesPerHash*len(c.Hashes) > maxCommitSize {
			c.Hashes = []int64{incomplete}
		}
	}
	return c
}

// readDuplicates reads the events that the log had under the same IDs before, and compares their content.
func (a *appendRun) readDuplicates(ctx context.Context) error {
	var duplicates []*pendingEvent
	var ranges []eventRange
	for _, p := range a.partitions {
		for _, e := range p.events {
			if e.entry == nil {
				duplicates = append(duplicates, e)
				ranges = append(ranges, eventRange{p.partition, e.sequence, e.sequence})
			}
		}
	}
	if len(duplicates) == 0 {
		return nil
	}
	found, err := a.store.findCommits(ctx, a.stream, joinRanges(ranges)) // not from the cache, because others may have erased them
	if err != nil {
		return err
	}
	commits := newLoadedCommits(found)
	for _, e := range duplicates {
		c := searchCommits(commits[partitionName{a.stream.log, e.partition}], e.sequence)
		if c == nil {
			return fmt.Errorf("%w: the log has just lost the event %q, which you append again; repeat the call", rheo.ErrUnavailable, e.id)
		}
		earlier := &c.Events[e.sequence-c.First]
		if err := e.checkDuplicate(earlier); err != nil {
			return err
		}
		e.entry = earlier
	}
	return nil
}
