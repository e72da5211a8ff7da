package ledger_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/rheo-go/rheo/store/ledger"
)

// TestOperationsAgainstModel runs random operations on a ledger and on a
// model, and compares what they return and what they have become.
func TestOperationsAgainstModel(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(t, func(low, high int) int { return rapid.IntRange(low, high).Draw(t, "") })
		for range rapid.IntRange(1, 40).Draw(t, "operations") {
			w.step()
		}
	})
}

// FuzzOperations is the same, driven by bytes.
func FuzzOperations(f *testing.F) {
	f.Add([]byte("claim, settle, renew; claim, settle, renew"))
	f.Add(bytes.Repeat([]byte{0, 255, 3, 1, 250, 4, 2, 9}, 20))
	f.Fuzz(func(t *testing.T, data []byte) {
		data = data[:min(len(data), 4000)]
		w := newWorld(t, func(low, high int) int {
			if len(data) == 0 {
				return low
			}
			n := int(data[0])
			data = data[1:]
			if high-low > 255 && len(data) > 0 {
				n = n<<8 | int(data[0])
				data = data[1:]
			}
			return low + n%(high-low+1)
		})
		for range 100 {
			if len(data) == 0 {
				return
			}
			w.step()
		}
	})
}

// A world holds a ledger and its model through the operations.
type world struct {
	t      tester
	pick   func(low, high int) int
	ledger *ledger.Ledger
	model  *model
	now    int64
	high   int64
	claims []uint64
	log    []string
}

type tester interface {
	Helper()
	Fatalf(format string, args ...any)
}

func newWorld(t tester, pick func(low, high int) int) *world {
	cursor := int64(pick(0, 3))
	return &world{
		t: t, pick: pick, ledger: ledger.New(cursor), model: newModel(cursor),
		now: 100, high: cursor, claims: []uint64{0},
	}
}

func (w *world) step() {
	w.t.Helper()
	operations := []func(){
		w.claim, w.claim, w.claim, w.settle, w.settle, w.settle, w.renew, w.renew,
		w.passTime, w.reopen, w.reopenEach, w.retryNow, w.giveUp, w.finish, w.expireAll, w.restore, w.recode, w.clone, w.reset,
	}
	n := w.pick(0, len(operations)*8-1) // reset is rare, or nothing would ever grow
	if n >= len(operations)-1 {
		n %= len(operations) - 1
	}
	operations[n]()
	w.compare()
}

func (w *world) did(format string, args ...any) {
	w.log = append(w.log, fmt.Sprintf(format, args...))
}

func (w *world) same(what string, got, want any) {
	w.t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		w.t.Fatalf("%s: model (-), ledger (+):\n%s\nafter %q", what, diff, w.log)
	}
}

func (w *world) compare() {
	w.t.Helper()
	w.same("runs", slices.Collect(w.ledger.All()), w.model.runs())
	w.same("len", w.ledger.Len(), len(w.model.runs()))
	w.same("cursor", w.ledger.Cursor(), w.model.cursor)
	w.same("missed", w.ledger.Missed(), w.model.missed)
	w.same("frontier", w.ledger.Frontier(), w.model.frontier())
	for sequence := range w.model.cursor + 2 {
		_, isOpen := w.model.open[sequence]
		w.same("open", w.ledger.IsOpen(sequence), isOpen)
	}
	w.same("counts", w.ledger.Count(w.now), w.model.count(w.now))
	if err := ledger.Check(w.ledger); err != nil {
		w.t.Fatalf("%v\nafter %q", err, w.log)
	}
}

func (w *world) claim() {
	w.t.Helper()
	if w.high < 600 {
		w.high += int64(w.pick(0, 200))
	}
	id := w.claims[len(w.claims)-1] + 1
	if w.pick(0, 15) == 0 { // a caller's mistake, but the ledger's state must stay sound
		id = w.anyClaim()
	}
	c := ledger.Claim{
		ID: id, Consumer: w.consumer(), Now: w.now, Expires: w.now + int64(w.pick(-1, 20)),
		Max: w.pick(-1, 300), High: w.high,
		MaxRuns: w.pick(0, 150), Ordered: w.pick(0, 3) == 0,
		Alone: w.pick(0, 4) == 0,
	}
	if w.pick(0, 9) == 0 {
		c.First = min(w.model.cursor+int64(w.pick(0, 5)), w.high) + 1
	}
	if w.pick(0, 3) == 0 {
		c.Selection = w.selection()
	}
	if !c.Ordered && w.pick(0, 2) == 0 {
		unknown := int64(w.pick(0, 8) * 100)
		c.Keys = &ledger.Keys{Limit: w.pick(0, 2), Of: func(sequence int64) (uint64, bool) { return keyAt(sequence), sequence != unknown }}
	}
	w.claims = append(w.claims, max(id, w.claims[len(w.claims)-1]))
	w.did("claim %+v", c)
	w.same("claimed", w.ledger.Claim(c), w.model.claim(c))
}

// keyAt returns the key of an event. One event of five has none.
func keyAt(sequence int64) uint64 { return uint64(sequence % 5 * (sequence % 7)) }

// selection selects some of the new events. It may begin before or after the cursor, because the ledger may have changed since.
func (w *world) selection() *ledger.Selection {
	s := &ledger.Selection{After: max(0, w.model.cursor+int64(w.pick(-5, 1)))}
	s.Through = s.After
	for range w.pick(0, 8) {
		from := s.Through + int64(w.pick(2, 9))
		s.Through = from + int64(w.pick(0, 5))
		s.Ranges = append(s.Ranges, ledger.Range{From: from, To: s.Through})
	}
	s.Through += int64(w.pick(0, 9))
	w.high = max(w.high, s.Through)
	return s
}

func (w *world) consumer() string { return []string{"", "a", "b"}[w.pick(0, 2)] }

func (w *world) reason() string { return []string{"", "boom", "bang"}[w.pick(0, 2)] }

func (w *world) anyClaim() uint64 {
	return w.claims[w.pick(max(0, len(w.claims)-5), len(w.claims)-1)]
}

// refs returns sequences of all kinds, most of them with the claim that holds
// them: a stretch with a stride, perhaps shuffled, perhaps with duplicates.
func (w *world) refs() []ledger.Ref {
	cursor := int(w.model.cursor)
	from, stride, n := w.pick(0, cursor+2), w.pick(1, 4), w.pick(0, 200)
	if w.pick(0, 3) == 0 {
		from, stride, n = 1, 1, cursor
	}
	alone := w.pick(0, 1) == 0
	var refs []ledger.Ref
	for s := from; s <= cursor+1 && len(refs) < n; s += stride {
		refs = append(refs, ledger.Ref{Sequence: int64(s), Claim: w.model.open[int64(s)].Claim, Alone: alone})
	}
	for range w.pick(0, 6) {
		w.disturb(&refs)
	}
	return refs
}

// disturb makes one ref stale or foreign, moves it, or names it twice.
func (w *world) disturb(refs *[]ledger.Ref) {
	list := *refs
	if len(list) == 0 {
		return
	}
	i, j := w.pick(0, len(list)-1), w.pick(0, len(list)-1)
	switch w.pick(0, 3) {
	case 0:
		list[i].Claim = w.anyClaim()
	case 1:
		list[i].Sequence = int64(w.pick(0, int(w.model.cursor)+2) - 1)
	case 2:
		list[i], list[j] = list[j], list[i]
	case 3:
		*refs = slices.Insert(list, j, list[i])
	}
}

func (w *world) settle() {
	w.t.Helper()
	var batch []ledger.Settlement
	item := w.settlement()
	for _, ref := range w.refs() {
		if w.pick(0, 7) == 0 {
			item = w.settlement()
		}
		item.Ref = ref
		batch = append(batch, item)
	}
	w.did("settle %v", batch)
	w.same("settled", w.ledger.Settle(batch), w.model.settle(batch))
}

func (w *world) settlement() ledger.Settlement {
	return ledger.Settlement{
		Outcome: ledger.Outcome(w.pick(0, 5)), NotBefore: w.now + int64(w.pick(-1, 10)), Reason: w.reason(),
	}
}

func (w *world) renew() {
	w.t.Helper()
	refs, expires := w.refs(), w.now+int64(w.pick(-5, 30))
	w.did("renew %v until %d", refs, expires)
	w.same("renewed", w.ledger.Renew(refs, expires), w.model.renew(refs, expires))
}

func (w *world) passTime() {
	w.now += int64(w.pick(1, 15))
	if w.pick(0, 3) == 0 {
		w.now += ledger.SuspectDelay
	}
}

func (w *world) reopen() {
	from, to := int64(w.pick(-1, int(w.model.cursor)+1)), int64(w.pick(-1, int(w.model.cursor)+2))
	w.did("reopen %d..%d", from, to)
	w.ledger.Reopen(from, to)
	w.model.reopen(sequence(from, to, 1)...)
}

func (w *world) reopenEach() {
	w.t.Helper()
	sequences := w.sequences()
	maxRuns := w.pick(-1, 100)
	w.did("reopen each of %v (%d)", sequences, maxRuns)
	ranges := each(sequences...)
	before := slices.Clone(ranges)
	err := w.ledger.ReopenEach(ranges, maxRuns)
	w.same("reopened", err == nil, w.model.reopenEach(sequences, maxRuns))
	w.same("too many", err != nil, errors.Is(err, ledger.ErrTooManyRuns))
	w.same("argument", ranges, before)
}

// sequences returns some sequences, ascending.
func (w *world) sequences() (sequences []int64) {
	for _, ref := range w.refs() {
		sequences = append(sequences, ref.Sequence)
	}
	slices.Sort(sequences)
	return slices.Compact(sequences)
}

func (w *world) retryNow() {
	w.t.Helper()
	sequences := w.sequences()
	w.did("retry now %v", sequences)
	w.same("due", w.ledger.RetryNow(each(sequences...)), w.model.retryNow(sequences))
}

func (w *world) giveUp() {
	w.t.Helper()
	sequences := w.sequences()
	w.did("give up %v", sequences)
	w.same("given up", w.ledger.GiveUp(each(sequences...)), w.model.giveUp(sequences))
}

func (w *world) finish() {
	w.t.Helper()
	sequences := w.sequences()
	w.did("finish %v", sequences)
	w.same("finished", w.ledger.Finish(each(sequences...)), w.model.finish(sequences))
}

func (w *world) expireAll() {
	now := w.now + int64(w.pick(-5, 5))
	w.did("expire all at %d", now)
	w.ledger.ExpireAll(now)
	w.model.expireAll(now)
}

func (w *world) restore() {
	w.t.Helper()
	var spans []ledger.Span
	from := int64(w.pick(1, int(w.model.cursor)+1))
	for range w.pick(0, 4) {
		to := from + int64(w.pick(0, 20))
		if to > 700 {
			break
		}
		span := ledger.Span{From: from, To: to, Attempt: w.pick(1, 4), Reason: w.reason(), Strikes: w.pick(0, 4)}
		span.Alone = span.Strikes > 2
		spans = append(spans, span)
		from = to + 1 + int64(w.pick(0, 3))
	}
	r := ledger.Record{
		Claim: w.anyClaim(), Consumer: w.consumer(), Expires: w.now + int64(w.pick(0, 20)), Spans: spans,
		Before: int64(w.pick(0, int(w.model.cursor))), After: int64(w.pick(0, int(w.model.cursor))),
	}
	if len(spans) > 0 {
		r.After = max(r.After, spans[len(spans)-1].To)
	}
	w.did("restore %+v", r)
	if err := w.ledger.Restore(r); err != nil {
		w.t.Fatalf("restore %+v: %v", r, err)
	}
	w.model.restore(r)
}

// recode goes on with what the encoding brings back.
func (w *world) recode() {
	w.t.Helper()
	w.did("recode")
	data, _ := w.ledger.MarshalBinary()
	decoded := ledger.New(77)
	if err := decoded.UnmarshalBinary(data); err != nil {
		w.t.Fatalf("decode: %v\nafter %q", err, w.log)
	}
	again, _ := decoded.AppendBinary([]byte("prefix"))
	w.same("encoding", again, append([]byte("prefix"), data...))
	w.ledger = decoded
}

// clone goes on with a clone, while the original is changed.
func (w *world) clone() {
	w.did("clone")
	original := w.ledger
	w.ledger = original.Clone()
	original.Settle(ack(w.anyClaim(), sequence(1, original.Cursor(), 3)...))
	original.Reopen(1, original.Cursor()/2)
}

func (w *world) reset() {
	cursor := int64(w.pick(0, 30))
	w.did("reset to %d", cursor)
	w.high = max(w.high, cursor)
	w.ledger.Reset(cursor)
	w.model = newModel(cursor)
}
