package mysqlstore

import (
	"context"
	"database/sql"
	"math"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
)

// Describing a group shouldn't require counting a year's worth of dead letters. Many servers forbid triggers, which
// could maintain a counter. Instead, the store saves the number of dead letters up to the frontier (the committed
// offset), and counts only the later ones: for example, 100,000 saved up to sequence 5,000,000, plus 12 since.
//
// Consumers never change dead letters at or below the frontier. Only repairs, seeks and erasures do, and they delete
// the saved count while holding the stream lock. If hand-written SQL deletes dead letters, the count stays too high for
// at most an hour. The store notices at once if the partition's first dead letter was among them.

const (
	// manyLetters is how many uncounted dead letters make it worth saving a new count for a partition.
	manyLetters = 200
	maxCountAge = time.Hour
)

type letterCount struct {
	letters  int64
	failedAt int64 // the time of the latest failure
}

func (c letterCount) plus(other letterCount) letterCount {
	return letterCount{c.letters + other.letters, max(c.failedAt, other.failedAt)}
}

// savedCount covers a partition's dead letters up to the sequence through. It is zero if no count is saved.
type savedCount struct {
	letterCount
	through, first int64
	countedAt      int64
}

// letterState is what a query can learn about a partition's dead letters without counting them.
type letterState struct {
	frontier int64
	first    int64 // the sequence of the first dead letter, or 0
	saved    savedCount
}

func (s *letterState) scanTargets() []any {
	return []any{&s.frontier, &s.first, &s.saved.through, &s.saved.first, &s.saved.letters, &s.saved.failedAt, &s.saved.countedAt}
}

// validCount returns the saved count, or zero if it may be stale.
func (s *letterState) validCount(now int64) savedCount {
	if s.saved.through > s.frontier || s.saved.first != s.first || now-s.saved.countedAt > maxCountAge.Microseconds() {
		return savedCount{}
	}
	return s.saved
}

type groupPartition struct {
	group     int64
	partition int
}

func (q *session) countLetters(ctx context.Context, conditions []clause) (map[groupPartition]letterCount, error) {
	type row struct {
		groupPartition
		letterCount
	}
	counts := make(map[groupPartition]letterCount)
	for some := range slices.Chunk(conditions, maxListed) {
		rows, err := queryRows(ctx, q, func(rows *sql.Rows, r *row) error {
			return rows.Scan(&r.group, &r.partition, &r.letters, &r.failedAt)
		}, "count-letters", joinList(" OR ", some))
		if err != nil {
			return nil, err
		}
		for _, r := range rows {
			counts[r.groupPartition] = r.letterCount
		}
	}
	return counts, nil
}

// addLetterCounts fills in the letters field of each row. If a partition's saved count is stale, or many dead letters
// had to be counted, it also saves a new count.
func (m *mysqlStore) addLetterCounts(ctx context.Context, rows []progressRow) error {
	var conditions []clause
	for i := range rows {
		if r := &rows[i]; r.dead.first > 0 {
			after := r.dead.validCount(r.now).through
			conditions = append(conditions, m.newStatement("letters-between", r.group.id, r.Partition, after, int64(math.MaxInt64)))
		}
	}
	counts, err := m.pool.countLetters(ctx, conditions)
	if err != nil {
		return err
	}
	for i := range rows {
		r := &rows[i]
		valid := r.dead.validCount(r.now)
		later := counts[groupPartition{r.group.id, r.Partition}]
		r.letters = valid.plus(later)
		canAdvance := r.dead.frontier >= max(valid.through+manyLetters, r.dead.first)
		if valid != r.dead.saved || later.letters >= manyLetters && canAdvance {
			// The database user may be read-only, in which case the next call simply counts again.
			_ = m.saveLetterCount(ctx, r)
		}
	}
	return nil
}

// saveLetterCount saves the number of a partition's dead letters up to its frontier, or deletes the saved count if that
// number is zero.
func (m *mysqlStore) saveLetterCount(ctx context.Context, r *progressRow) error {
	s, err := m.readStream(store.AllowPending(ctx), r.stream)
	if err != nil {
		return err
	}
	free, err := queryRows(ctx, m.pool, scanNumber, "free-stream", s.id)
	// Give up if the stream is locked, because a reader such as a starting process must not wait for a repair.
	if err != nil || len(free) == 0 {
		return err
	}
	return m.changeStream(ctx, s, func(q *session) error {
		states, err := queryRows(ctx, q, func(rows *sql.Rows, s *letterState) error {
			return rows.Scan(s.scanTargets()...)
		}, "letter-state", r.group.id, r.Partition, m.newStatement("letter-state-columns"))
		if err != nil || len(states) == 0 {
			return err
		}
		state := &states[0]
		valid := state.validCount(r.now)
		counts, err := q.countLetters(ctx, []clause{m.newStatement("letters-between", r.group.id, r.Partition, valid.through, state.frontier)})
		if err != nil {
			return err
		}
		sum := valid.plus(counts[groupPartition{r.group.id, r.Partition}])
		if sum.letters == 0 {
			_, err = q.execInRanges(ctx, "remove-letter-counts", r.group.id, map[int][]store.Range{r.Partition: {{To: math.MaxInt64}}})
			return err
		}
		countedAt := valid.countedAt
		if countedAt == 0 {
			countedAt = r.now
		}
		_, err = q.exec(ctx, "save-letter-count", newRow(r.group.id, r.Partition, state.frontier, state.first, sum.letters, sum.failedAt, countedAt))
		return err
	})
}

// removeDeadLetters deletes the dead letters in each change's Revived ranges, and the saved counts that become stale.
func (g *group) removeDeadLetters(ctx context.Context, q *session, changes []*delivery.Change) error {
	revived := make(map[int][]store.Range)
	for _, c := range changes {
		if len(c.Revived) > 0 {
			revived[c.Partition] = c.Revived
		}
	}
	removed, err := q.execInRanges(ctx, "remove-dead-letters", g.id, revived)
	if err != nil {
		return err
	}
	outdated := make(map[int][]store.Range)
	for _, c := range changes {
		if len(c.Revived) == 0 {
			continue
		}
		from := c.Ledger.Frontier() + 1
		if removed > 0 {
			from = min(from, c.Revived[0].From)
		}
		outdated[c.Partition] = []store.Range{{From: from, To: math.MaxInt64}}
	}
	_, err = q.execInRanges(ctx, "remove-letter-counts", g.id, outdated)
	return err
}

func (c letterCount) addTo(info *rheo.GroupInfo) {
	if c.letters > 0 {
		info.DeadLetters += c.letters
		storeparts.NoteFailure(info, time.UnixMicro(c.failedAt))
	}
}
