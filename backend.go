package rheo

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/internal/wrapped"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// A store has the methods of Store, and any of about twenty optional interfaces. A backend has those that the client
// uses, so that no caller has to ask what the store can do, or remember the observer:
//
//   - Each call with a context is reported, such as "store.fetch took 3 ms and returned 100 events". So no store
//     needs code for metrics or traces.
//   - If the store lacks a method, the backend has a fallback, or returns ErrUnsupported.
//
// Only the files backend*.go may use the field direct. backend_test.go checks that, and that the observer hears when a
// method fails.

// backend is the only way from a client to its store.
type backend struct {
	direct   storeInterfaces
	observer observe.Observer // nil if there is none
	inTx     bool             // the calls run in a transaction of the user
}

// storeInterfaces has the store of the user, and its optional interfaces. Those that it lacks are nil.
type storeInterfaces struct {
	store Store

	confirmer     store.Confirmer
	drops         store.DropNotifier
	due           store.DueFinder
	finisher      store.TxFinisher
	groupNotifier store.GroupNotifier
	heartbeats    store.HeartbeatKeeper
	history       store.HistoryKeeper
	holds         HoldKeeper
	keptCounter   store.KeptCounter
	keptFinder    store.KeptFinder
	lastLetters   LastDeadLetterReader
	limits        store.LimitKeeper
	notifier      store.Notifier
	pool          dbpool.UsageReporter
	quiet         store.QuietFinder
	reorderer     Reorderer
	scheduler     Scheduler
	searcher      Searcher
	surveyor      Surveyor
}

func newBackend(s Store, observer observe.Observer) *backend {
	found := storeInterfaces{store: s}
	found.confirmer, _ = wrapped.As[store.Confirmer](s)
	found.drops, _ = wrapped.As[store.DropNotifier](s)
	found.due, _ = wrapped.As[store.DueFinder](s)
	found.finisher, _ = wrapped.As[store.TxFinisher](s)
	found.groupNotifier, _ = wrapped.As[store.GroupNotifier](s)
	found.heartbeats, _ = wrapped.As[store.HeartbeatKeeper](s)
	found.history, _ = wrapped.As[store.HistoryKeeper](s)
	found.holds, _ = wrapped.As[HoldKeeper](s)
	found.keptCounter, _ = wrapped.As[store.KeptCounter](s)
	found.keptFinder, _ = wrapped.As[store.KeptFinder](s)
	found.lastLetters, _ = wrapped.As[LastDeadLetterReader](s)
	found.limits, _ = wrapped.As[store.LimitKeeper](s)
	found.notifier, _ = wrapped.As[store.Notifier](s)
	found.pool, _ = wrapped.As[dbpool.UsageReporter](s)
	found.reorderer, _ = wrapped.As[Reorderer](s)
	found.scheduler, _ = wrapped.As[Scheduler](s)
	found.searcher, _ = wrapped.As[Searcher](s)
	found.surveyor, _ = wrapped.As[Surveyor](s)
	found.quiet, _ = found.due.(store.QuietFinder) // it replaces calls of FindDue, so both must come from one layer
	return &backend{direct: found, observer: observer}
}

// bind returns a backend whose calls run in the transaction. It has only the methods that [Tx] names.
func (b *backend) bind(tx Tx) (*backend, error) {
	var bound Store
	var err error
	for layer := range wrapped.Layers(b.direct.store) { // the transactions of our stores accept no wrapper
		bound, err = tx.Bind(layer)
		if !errors.Is(err, ErrUnsupported) {
			break
		}
	}
	if err != nil {
		return nil, err
	}
	found := storeInterfaces{store: bound}
	found.scheduler, _ = wrapped.As[Scheduler](bound)
	return &backend{direct: found, observer: b.observer, inTx: true}, nil
}

// innermost returns the store without its wrappers, for the store's own package.
func (b *backend) innermost() Store { return wrapped.Innermost(b.direct.store) }

// These are for callers that choose another algorithm, or save work, if the store lacks an interface.
func (b *backend) canSchedule() bool  { return b.direct.scheduler != nil }
func (b *backend) canFindDue() bool   { return b.direct.due != nil }
func (b *backend) canFindQuiet() bool { return b.direct.quiet != nil }
func (b *backend) canFindKept() bool  { return b.direct.keptFinder != nil }
func (b *backend) canFinishTx() bool  { return b.direct.finisher != nil }

// PoolUsage returns the zero value for a store without a connection pool.
func (b *backend) PoolUsage() dbpool.Usage {
	if b.direct.pool == nil {
		return dbpool.Usage{}
	}
	return b.direct.pool.PoolUsage()
}

func (b *backend) storeType() string { return fmt.Sprintf("%T", b.direct.store) }

// unsupported returns the error for a call that has no fallback.
func (b *backend) unsupported(action string) error {
	return fmt.Errorf("%w: the store %s cannot %s; if it wraps another store, give it an Unwrap() rheo.Store method",
		ErrUnsupported, b.storeType(), action)
}

// ignoreUnsupported is for a store that has a method, and passes it on to a process that lacks it, as filestore can.
func ignoreUnsupported(err error) error {
	if errors.Is(err, ErrUnsupported) {
		return nil
	}
	return err
}

// observeCall makes a call between Start and End of the observer. The function describe adds to the result what the
// call returned; it may be nil.
func observeCall[R any](
	ctx context.Context, b *backend, operation observe.Operation,
	call func(ctx context.Context) (R, error), describe func(returned R, result *observe.Result),
) (R, error) {
	if b.observer == nil {
		return call(ctx)
	}
	if b.inTx {
		operation.Name += "_tx"
	}
	ctx = b.observer.Start(ctx, operation)
	start := time.Now()
	returned, err := call(ctx)
	result := observe.Result{Duration: time.Since(start), Err: err, Reason: errkind.Reason(err)}
	if err != nil && storehook.IsMonitoringOver(ctx) {
		result.Reason = errkind.Reason(context.Canceled)
	}
	if describe != nil {
		describe(returned, &result)
	}
	b.observer.End(ctx, operation, result)
	return returned, err
}

// observe is observeCall for a call whose result the observer does not get.
func (b *backend) observe(ctx context.Context, operation observe.Operation, call func(context.Context) error) error {
	_, err := observeCall(ctx, b, operation, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, call(ctx)
	}, nil)
	return err
}

// describeCount sets the number of elements that a call returned.
func describeCount[T any](returned []T, result *observe.Result) { result.Count = len(returned) }

// describeNumber sets the number of events that a call has changed.
func describeNumber[N int | int64](n N, result *observe.Result) { result.Count = int(n) }

// describeErrors counts the leases of a call that were still held, and those that were lost.
func describeErrors(returned []error, result *observe.Result) {
	for _, err := range returned {
		if err == nil {
			result.Count++
		} else {
			result.Lost++
		}
	}
}
