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

// To describe a group, the store should not count a year's dead letters. A trigger could keep their number, but many servers allow none. And
// a counter would miss what processes of earlier releases add. So the store saves how many dead letters there are up to the frontier,
// and counts only the later ones. For example: 100,000 up to sequence 5,000,000, and then 12 more.
//
// Consumers change no dead letter up to the frontier. Only repairs, seeks and erasures do. They lock the stream, and remove the saved
// count. If an earlier release or a person with SQL removes dead letters, the count is too high for at most an hour. If the first dead letter
// of the partition is among them, the store notices at once.

const (
	// manyLetters is the number of dead letters from which a partition gets a saved count, or a new one.
	manyLetters = 200
	maxCountAge = time.Hour
)

// letterCount describes some dead letters of a partition.
type letterCount struct {
	letters  int64
	failedAt int64 // the latest
}

func (c letterCount) plus(other letterCount) letterCount {
	return letterCount{c.letters + other.letters, max(c.failedAt, other.failedAt)}
}

// savedCount describes the dead letters of a partition up to a sequence. It is zero if there is no such row.
type savedCount struct {
	letterCount
	through, first int64
	countedAt      int64
}

// letterState has the facts about the dead letters of a partition that a statement can read without counting.
type letterState struct {
	frontier int64
	first    int64 // the sequence of the first dead letter, or 0
	saved    savedCount
}

func (s *letterState) scanTargets() []any {
	return []any{&s.frontier, &s.first, &s.saved.through, &s.saved.first, &s.saved.letters, &s.saved.failedAt, &s.saved.countedAt}
}

// validCount returns the saved count, or zero if it may be wrong.
func (s *letterState) validCount(now int64) savedCount {
	if s.saved.through > s.frontier || s.saved.first != s.first || now-s.saved.countedAt > maxCountAge.Microseconds() {
		return savedCount{}
	}
	return s.saved
}

// groupPartition names a partition of a group.
type groupPartition struct {
	group     int64
	partition int
}

// countLetters counts the dead letters that meet one of the conditions.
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

// addLetterCounts sets the field letters of the rows. It saves the counts of partitions in which it has had much to count.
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
			_ = m.saveLetterCount(ctx, r) // a user may only be allowed to read, and then the next call counts again
		}
	}
	return nil
}

// saveLetterCount counts the dead letters of a partition up to its frontier. If there are none, it removes the saved count.
func (m *mysqlStore) saveLetterCount(ctx context.Context, r *progressRow) error {
	s, err := m.readStream(store.AllowPending(ctx), r.stream)
	if err != nil {
		return err
	}
	free, err := queryRows(ctx, m.pool, scanNumber, "free-stream", s.id)
	if err != nil || len(free) == 0 { // a reader, such as a starting process, must not wait for a repair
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

// removeDeadLetters removes the dead letters of events that are finished or open again, and the saved counts that no longer hold.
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

// addTo adds the dead letters to the description of their group.
func (c letterCount) addTo(info *rheo.GroupInfo) {
	if c.letters > 0 {
		info.DeadLetters += c.letters
		storeparts.NoteFailure(info, time.UnixMicro(c.failedAt))
	}
}
