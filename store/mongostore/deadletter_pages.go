package mongostore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// An event must leave the ledger and become a dead letter in one atomic step, but MongoDB only writes single documents
// atomically. New dead letters therefore go into the ledger's own document. To stay below the 16 MB limit, they are
// moved to separate documents, called pages, once there are 500 ranges:
//
//  1. Insert the page, which nothing refers to yet.
//  2. Replace the ledger with a version that refers to the page instead of containing those dead letters.
//
// If step 2 fails, the page is unused and the dead letters stay in the ledger.

// deadRange describes consecutive events that became dead letters at the same time and for the same reason.
type deadRange struct {
	From     int64  `bson:"from"`
	To       int64  `bson:"to"`
	Attempts int    `bson:"attempts"`
	Reason   string `bson:"reason"`
	At       int64  `bson:"at"` // Unix microseconds
}

// pageInfo is a ledger's reference to a page. A page that no ledger refers to is left over from a failed write, and is
// ignored.
type pageInfo struct {
	ID   bson.ObjectID `bson:"id"`
	From int64         `bson:"from"` // sequence numbers; the ranges of different pages can overlap
	To   int64         `bson:"to"`
	// At is the time of the page's newest dead letter. It is 0 if an older release wrote the ledger.
	At int64 `bson:"at,omitempty"`
}

// pageDocument is an immutable page of dead letters.
type pageDocument struct {
	ID     bson.ObjectID `bson:"_id"`
	Ledger string        `bson:"ledger"`
	Dead   []deadRange   `bson:"dead"`
}

const (
	// maxDeadRanges and maxReasonBytes limit the dead letters in one document.
	maxDeadRanges  = 500
	maxReasonBytes = 1 << 20
)

func (u *ledgerUpdate) addDeadLetters(dead []ledger.Dead, now time.Time) {
	for _, d := range dead {
		u.new.Dead = append(u.new.Dead, deadRange{d.From, d.To, d.Attempts, d.Reason, now.UnixMicro()})
		u.new.Letters += d.To - d.From + 1
	}
	u.moveToPages()
}

// moveToPages moves the dead letters out of the ledger's document into new pages, once they reach either limit.
func (u *ledgerUpdate) moveToPages() {
	bytes := 0
	for i := range u.new.Dead {
		bytes += len(u.new.Dead[i].Reason)
	}
	if len(u.new.Dead) < maxDeadRanges && bytes < maxReasonBytes {
		return
	}
	slices.SortFunc(u.new.Dead, func(x, y deadRange) int { return cmp.Compare(x.From, y.From) })
	for rest := u.new.Dead; len(rest) > 0; {
		n := 0
		bytes := 0
		for n < len(rest) && n < maxDeadRanges && bytes < maxReasonBytes {
			bytes += len(rest[n].Reason)
			n++
		}
		page := &pageDocument{ID: bson.NewObjectID(), Ledger: u.old.ID, Dead: rest[:n:n]}
		u.newPages = append(u.newPages, page)
		latest := slices.MaxFunc(page.Dead, func(x, y deadRange) int { return cmp.Compare(x.At, y.At) })
		u.new.Pages = append(u.new.Pages, pageInfo{ID: page.ID, From: rest[0].From, To: rest[n-1].To, At: latest.At})
		rest = rest[n:]
	}
	u.new.Dead = []deadRange{}
}

// loadDeadLetters reads the pages that overlap the ranges and moves their dead letters back into u.new, where they can
// be inspected or removed. If the update is written, those pages are deleted.
func (m *mongoStore) loadDeadLetters(ctx context.Context, u *ledgerUpdate, ranges []store.Range) error {
	pages := u.new.Pages
	u.new.Pages = []pageInfo{}
	for _, p := range pages {
		if len(intersectRanges(ranges, p.From, p.To)) > 0 {
			u.oldPages = append(u.oldPages, p)
		} else {
			u.new.Pages = append(u.new.Pages, p)
		}
	}
	dead, err := m.readPages(ctx, u.oldPages)
	u.new.Dead = append(u.new.Dead, dead...)
	return err
}

// removeDeadLetters removes the dead letters in the ranges. Call loadDeadLetters first.
func (u *ledgerUpdate) removeDeadLetters(ranges []store.Range) {
	rest := []deadRange{}
	for _, d := range u.new.Dead {
		next := d.From
		for _, removed := range intersectRanges(ranges, d.From, d.To) {
			if removed.From > next {
				rest = append(rest, d.cutTo(next, removed.From-1))
			}
			next = removed.To + 1
			u.new.Letters -= removed.To - removed.From + 1
		}
		if next <= d.To {
			rest = append(rest, d.cutTo(next, d.To))
		}
	}
	u.new.Dead = rest
	u.moveToPages()
}

// deadIn returns the dead letters in the ranges, as sorted ranges. Call loadDeadLetters first.
func (u *ledgerUpdate) deadIn(ranges []store.Range) []store.Range {
	slices.SortFunc(u.new.Dead, func(x, y deadRange) int { return cmp.Compare(x.From, y.From) })
	var dead []store.Range
	for _, d := range u.new.Dead {
		dead = append(dead, intersectRanges(ranges, d.From, d.To)...)
	}
	return dead
}

func (d deadRange) cutTo(from, to int64) deadRange {
	d.From = from
	d.To = to
	return d
}

// insertPages writes the updates' new pages, which must exist before the ledgers that refer to them.
func (m *mongoStore) insertPages(ctx context.Context, updates []*ledgerUpdate) error {
	var pages []*pageDocument
	for _, u := range updates {
		pages = append(pages, u.newPages...)
	}
	if len(pages) == 0 {
		return nil
	}
	for lostReplies := 0; ; lostReplies++ {
		_, err := m.collections.deadLetters.InsertMany(ctx, pages, options.InsertMany().SetOrdered(false))
		switch {
		case err == nil || lostReplies > 0 && onlyDuplicates(err):
			return nil
		case !m.mayHaveWritten(ctx, err) || lostReplies == maxLostReplies:
			// This is not an ambiguous write, because a page has no effect until a ledger refers to it.
			return m.readError(ctx, err)
		}
	}
}

// deletePages deletes pages that their ledger no longer refers to. If that fails, the pages remain until an erasure or
// the group's deletion removes them.
func (m *mongoStore) deletePages(ctx context.Context, pages []pageInfo) {
	if len(pages) > 0 {
		_, _ = m.collections.deadLetters.DeleteMany(ctx, withPageID(pages))
	}
}

func withPageID(pages []pageInfo) bson.D {
	ids := make([]bson.ObjectID, len(pages))
	for i, p := range pages {
		ids[i] = p.ID
	}
	return bson.D{{Key: "_id", Value: bson.D{{Key: "$in", Value: ids}}}}
}

// errPageDeleted means that another process replaced a page after we read the ledger. The caller should reread the
// ledger.
var errPageDeleted = errors.New("a page of dead letters was deleted")

func (m *mongoStore) readPages(ctx context.Context, pages []pageInfo) ([]deadRange, error) {
	if len(pages) == 0 {
		return nil, nil
	}
	var found []pageDocument
	cursor, err := m.collections.deadLetters.Find(ctx, withPageID(pages))
	if err == nil {
		err = cursor.All(ctx, &found)
	}
	if err != nil {
		return nil, m.readError(ctx, err)
	}
	if len(found) < len(pages) {
		return nil, errPageDeleted
	}
	var dead []deadRange
	for i := range found {
		dead = append(dead, found[i].Dead...)
	}
	return dead, nil
}
