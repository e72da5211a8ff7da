package delivery_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

const partitions = 2

// state is all that the fake database has at one moment. An event without an ID was deleted by hand.
type state struct {
	log     [partitions][]rheo.Event
	rows    [partitions]delivery.Row
	waiting [partitions]rowSet
	dead    int
	config  string
}

// database keeps its past, so that it can go back in time. Only one goroutine uses it.
type database struct {
	state
	past     []state
	now      time.Time
	appended int
	ends     [partitions]atomic.Int64 // of the last appends, also if they were lost
	calls    int
	// Fault happens before the call with this number, from 1.
	faultAt int
	fault   func(*database)
	// afterLoad runs once, while the reply of the next Load is under way.
	afterLoad func()
	// A fault sets these, for the next call to which they apply.
	failsBefore, failsAfter, failsRows, isStale bool
	maxRows                                     int // of each read; 0 means any number
	keysRead, rowsRead, rowsAdded               int
}

var (
	errBefore = fmt.Errorf("%w: planted", rheo.ErrUnavailable)
	errAfter  = fmt.Errorf("%w: planted", rheo.ErrAmbiguous)
)

func newDatabase(config rheo.GroupConfig) *database {
	d := &database{now: time.Unix(1e9, 0)}
	d.config = delivery.EncodeConfig(config, storekit.Pause{})
	for p := range d.rows {
		d.rows[p] = delivery.Row{Partition: p, Version: storeparts.RandomVersion()}
	}
	return d
}

// noKey is the letter for an event without a key.
const noKey = "-"

// appendEvents appends an event for each letter of keys. Capital letters get the type "other".
func (d *database) appendEvents(partition int, keys string) {
	d.past = append(d.past, d.state)
	log := slices.Clip(d.log[partition])
	for _, key := range keys {
		d.appended++
		e := rheo.Event{ID: fmt.Sprint("e", d.appended), Partition: partition, Sequence: int64(len(log) + 1), Key: string(key), Payload: []byte("1")}
		if e.Key == noKey {
			e.Key = ""
		} else if key < 'a' {
			e.Type = "other"
		}
		log = append(log, e)
	}
	d.log[partition] = log
	d.ends[partition].Store(int64(len(log)))
}

// goBack loses the last commits.
func (d *database) goBack(commits int) {
	at := max(0, len(d.past)-commits)
	d.state, d.past = d.past[at], d.past[:at]
}

func take(flag *bool) (was bool) {
	was, *flag = *flag, false
	return was
}

func (d *database) beginCall() error {
	d.calls++
	if d.calls == d.faultAt {
		d.fault(d)
	}
	if take(&d.failsBefore) {
		return errBefore
	}
	return nil
}

func (d *database) Now(context.Context) (time.Time, error) { return d.now, nil }

func (d *database) Load(_ context.Context, q *delivery.Query) (delivery.Snapshot, error) {
	if err := d.beginCall(); err != nil {
		return delivery.Snapshot{}, err
	}
	s := delivery.Snapshot{Now: d.now, Config: d.config}
	for p := range q.InTurn() {
		r := d.rows[p]
		r.First, r.Last = 1, int64(len(d.log[p]))
		r.Dead = delivery.RangesIn(q.Dead, p) // whatever a test redrives counts as a dead letter
		if c, err := delivery.NewChange(r); (err != nil || q.Wants(c.Ledger, r.Last, d.now)) && !s.Add(q, r) {
			break
		}
	}
	if run := d.afterLoad; run != nil {
		d.afterLoad = nil
		run()
	}
	return s, nil
}

func (d *database) Read(_ context.Context, r delivery.ReadRequest) error {
	if err := d.beginCall(); err != nil || !r.KeysOnly && take(&d.isStale) {
		return err
	}
	d.readEvents(r)
	return nil
}

func (d *database) readEvents(r delivery.ReadRequest) {
	rows := 0
	for _, wanted := range r.Ranges {
		for e := range d.walkEvents(wanted) {
			if r.KeysOnly {
				d.keysRead++
			}
			rows++
			if !r.Receive(e) || rows == d.maxRows {
				return
			}
		}
	}
}

func (d *database) walkEvents(r delivery.Range) iter.Seq2[*rheo.Event, error] {
	return func(yield func(*rheo.Event, error) bool) {
		log := d.log[r.Partition]
		for _, e := range log[min(max(r.From, 1)-1, int64(len(log))):min(r.To, int64(len(log)))] {
			if e.ID != "" && !yield(&e, nil) {
				return
			}
		}
	}
}

func (d *database) Select(_ context.Context, where []store.Predicate, ranges []delivery.Range, limit int) ([]*ledger.Selection, error) {
	if err := d.beginCall(); err != nil {
		return nil, err
	}
	return delivery.SelectEach(where, ranges, limit, d.walkEvents)
}

// commit stores the changes that pass their checks.
func (d *database) commit(w *delivery.Write) error {
	d.past = append(d.past, d.state)
	for _, c := range w.Changes {
		r := &d.rows[c.Partition]
		if c.Written = r.Version == c.Version && (w.Config == "" || w.Config == d.config) && c.Passed <= int64(len(d.log[c.Partition])); c.Written {
			r.Version, r.Cursor = c.NewVersion, c.Ledger.Cursor()
			r.Encoded, _ = c.Ledger.MarshalBinary()
			d.waiting[c.Partition] = d.waiting[c.Partition].with(c.Waiting)
			if c.Waiting != nil {
				d.rowsAdded += len(c.Waiting.Add)
			}
			d.dead += len(c.Rejected)
		}
	}
	if take(&d.failsAfter) {
		return errAfter
	}
	return nil
}

type locker struct{ *database }

// lockedReader reads in a transaction, in which nothing else can happen.
type lockedReader struct{ *database }

func (l lockedReader) Read(_ context.Context, r delivery.ReadRequest) error {
	l.readEvents(r)
	return nil
}

func (l locker) Lock(ctx context.Context, q *delivery.Query, plan delivery.Plan) error {
	s, err := l.Load(ctx, q)
	if err != nil {
		return err
	}
	s.Reader = lockedReader(l)
	w, err := plan(ctx, s)
	if w == nil {
		return err
	}
	return l.commit(w)
}

type swapper struct{ *database }

func (s swapper) Swap(_ context.Context, w *delivery.Write) error {
	if err := s.beginCall(); err != nil {
		return err
	}
	return s.commit(w)
}

// both also reads the events with its swap.
type both struct{ locker }

func (b both) Swap(ctx context.Context, w *delivery.Write) error {
	err := swapper(b.locker).Swap(ctx, w)
	if err == nil && !take(&b.isStale) {
		b.readEvents(w.Leased)
	}
	return err
}

// kinds has the ways in which stores use the engine.
var kinds = map[string]func(*database) (delivery.Storage, delivery.Options){
	"locker": func(d *database) (delivery.Storage, delivery.Options) { return locker{d}, delivery.Options{} },
	"both":   func(d *database) (delivery.Storage, delivery.Options) { return both{locker{d}}, delivery.Options{} },
	"late": func(d *database) (delivery.Storage, delivery.Options) {
		return both{locker{d}}, delivery.Options{LateKeys: true}
	},
	"appender": func(d *database) (delivery.Storage, delivery.Options) {
		return both{locker{d}}, delivery.Options{Appended: d.ends[:]}
	},
	"swapper": func(d *database) (delivery.Storage, delivery.Options) {
		return swapper{d}, delivery.Options{LateKeys: true}
	},
}

type clock struct{ d *database }

func (c clock) Now() time.Time { return c.d.now }

// process is an engine with one group.
type process struct{ *delivery.Engine }

func newProcess(d *database, kind string) process {
	storage, o := kinds[kind](d)
	return newProcessOn(d, storage, o)
}

func newProcessOn(d *database, storage delivery.Storage, o delivery.Options) process {
	var g *delivery.Group
	e := delivery.New(func(context.Context, string, string, bool) (*delivery.Group, error) { return g, nil })
	o.Partitions, o.ID, o.Clock = partitions, "the group", clock{d}
	g = e.NewGroup(storage, o)
	return process{e}
}

const leaseDuration = time.Minute

func (p process) fetch(ctx context.Context, most int) ([]*rheo.Delivery, store.FetchReport, error) {
	return p.Fetch(ctx, store.FetchRequest{Max: most, LeaseDuration: leaseDuration, StoredFilter: true})
}

func (p process) settle(ctx context.Context, outcome store.Outcome, deliveries []*rheo.Delivery) error {
	var r store.SettleRequest
	for _, d := range deliveries {
		r.Settlements = append(r.Settlements, store.Settlement{Lease: d.Lease, Outcome: outcome})
	}
	results, err := p.Settle(ctx, r)
	return errors.Join(append(results, err)...)
}
