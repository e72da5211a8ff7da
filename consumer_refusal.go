package rheo

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/heartbeat"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// During a deploy, an old process may fetch an event that only a new one understands. The old process refuses the event
// if its filter excludes it, if it has no handler for the type, or if it cannot decode the payload.
//
// Each process lists the types that it has refused in its heartbeat. While some other process of the group has not
// refused the type, a refusal releases the event without using an attempt. Once every running process has refused it, a
// refusal counts as a failed attempt, and the event ends up as a dead letter. See rejectIfUnhandled for ordered groups.
//
// A process that is busy with long jobs fetches nothing, so it cannot refuse anything. Nobody leaves a bad payload to
// such a process if it runs the same program, because it has the same decoders. An unknown type still waits for it,
// since a feature flag may have given it another handler.

// errUnwanted is the stored reason for an event that the program's filter excludes. Don't change the text before the
// colon, because other processes match on it.
var errUnwanted = errors.New("the program's filter excludes the event: " +
	"run a version that asks for it, or retire its type with rheo.Ignore")

// refusalError marks the error for an event that this version of the program does not understand.
type refusalError struct {
	heartbeat.Refusal
	err error
}

func (e *refusalError) Error() string { return e.err.Error() }
func (e *refusalError) Unwrap() error { return e.err }

// refuse returns a handler's result for an event that it does not understand. Unless leaveToPeers steps in, the event
// is retried and finally rejected, which takes about 8 minutes with the default backoff.
//
// Attempts also count other failures. If a new process has failed nine times because its database was down, a refusal
// on the tenth attempt says little, so the event is rejected only if the previous attempt was refused too.
func refuse(d *Delivery, refusal heartbeat.Refusal, reason error) error {
	const attempts = 10
	attempt := d.Attempt
	isUnlimited := false
	if d.held != nil {
		isUnlimited = consumer.RunOf(d.held).MaxAttempts() < 0
		// Count only the attempts since the last Continue. Adjust d.Attempt rather than replace it, because a test may
		// have set it.
		attempt -= d.held.Event.Attempt - d.held.AttemptOfStep()
	}
	if !isUnlimited && attempt >= attempts && (d.LastError == "" || mentions(d.LastError, reason)) {
		reason = Reject(reason)
	}
	return &refusalError{Refusal: refusal, err: reason}
}

// mentions reports whether a stored reason contains err's message up to the first colon. An exact comparison would fail
// if middleware added to the text or the store truncated it.
func mentions(reason string, err error) bool {
	cause, _, _ := strings.Cut(err.Error(), ":") // such as "cannot decode the payload as main.Order"
	return strings.Contains(reason, cause)
}

// leaveToPeers turns a refusal into a release if another process may understand the event. It returns any other result
// unchanged, including a refusal that your code has wrapped in an outcome such as Reject. The result applies to all of
// the leases, which are several only for a batch.
func leaveToPeers(ctx context.Context, result error, leases ...*lease.Lease) error {
	if result == nil {
		return nil
	}
	var refused *refusalError
	if !errors.As(result, &refused) {
		return result
	}
	l := leases[0]
	run := consumer.RunOf(l)
	client := groupOf(run).stream.client
	client.noteRefusal(run.Name, refused.Refusal)
	var outcome *consumer.OutcomeError
	if errors.As(result, &outcome) && !errors.Is(refused.err, outcome) {
		return result
	}
	isUnwanted := errors.Is(result, errUnwanted)
	isBadPayload := refused.IsTypeKnown && !isUnwanted
	mayHandle := func(p heartbeat.Process) bool {
		if isBadPayload && p.BusyProgram != "" && p.BusyProgram == client.heartbeats.Program() {
			return false
		}
		return p.MayHandle(refused.Refusal, l.Event.Partition) && (!isUnwanted || mayWantType(&p, l.Event.Type))
	}
	// A batch that has failed as a whole may have innocent events, so its events must first be retried one at a time.
	lacksType := len(leases) == 1 && !refused.IsTypeKnown && refused.Type == l.Event.Type
	if lacksType && run.BlocksUntilRejected(l) && (!isUnwanted || run.IsSelected(l)) {
		return rejectIfUnhandled(ctx, l, result, mayHandle)
	}
	peers, err := client.heartbeats.ListPeers(ctx, run.Name)
	// With a bad payload, no deploy may be under way, so keep the key's wait short.
	if isBadPayload && slices.ContainsFunc(peers, mayHandle) {
		peers, err = client.heartbeats.ListPeersSince(ctx, run.Name, time.Now().Add(-time.Second))
	}
	isLastAttempt := outcome != nil || run.MaxAttempts() > 0 && l.Event.Attempt >= run.MaxAttempts()
	if isLastAttempt && !slices.ContainsFunc(peers, mayHandle) { // the cached list may miss a newly started process
		peers, err = client.heartbeats.ListPeersSince(ctx, run.Name, time.Now().Add(-l.TimeSinceFetch()))
	}
	if slices.ContainsFunc(peers, mayHandle) || isLastAttempt && err != nil && !lacksHeartbeats(err) {
		return run.HandOver(result, client.refusals.chooseDelay())
	}
	return result
}

// noteRefusal tells the group's other processes about a refusal.
func (c *Client) noteRefusal(group store.GroupName, refusal heartbeat.Refusal) {
	if c.refusals.add(group, refusal) {
		c.saveHeartbeatSoon()
	}
}

// leaveBatchToPeers is leaveToPeers for the result of a batch, which may be [BatchErrors].
func leaveBatchToPeers(ctx context.Context, batch []*lease.Lease, result error) error {
	if result == nil {
		return nil
	}
	var each BatchErrors
	if !errors.As(result, &each) {
		return leaveToPeers(ctx, result, batch...)
	}
	var refused *refusalError
	if len(each) != len(batch) || !slices.ContainsFunc(each, func(err error) bool { return errors.As(err, &refused) }) {
		return result
	}
	results := make(BatchErrors, len(batch))
	for i, l := range batch {
		results[i] = leaveToPeers(ctx, each[i], l)
	}
	return results
}

// refusals tracks the event types that a client has refused. It is safe for concurrent use.
type refusals struct {
	mu         sync.Mutex
	byGroup    map[store.GroupName]heartbeat.Refusals
	pacedUntil time.Time
}

func (r *refusals) add(group store.GroupName, refusal heartbeat.Refusal) (isNew bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byGroup == nil {
		r.byGroup = make(map[store.GroupName]heartbeat.Refusals)
	}
	refused := r.byGroup[group]
	refused.Add(refusal)
	isNew = refused != r.byGroup[group]
	r.byGroup[group] = refused
	return isNew
}

func (r *refusals) find(group store.GroupName) heartbeat.Refusals {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byGroup[group]
}

// chooseDelay returns the redelivery delay for a refused event. Delays are spaced out so that old processes don't spend
// their time passing a large backlog around. The jitter keeps an event from always becoming due just after a newer
// process has polled.
func (r *refusals) chooseDelay() time.Duration {
	const (
		spacing = 10 * time.Millisecond
		jitter  = 100 * time.Millisecond
		longest = time.Minute
	)
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	delay := min(timing.Later(r.pacedUntil, now).Sub(now), longest)
	r.pacedUntil = now.Add(delay + spacing)
	return delay + rand.N(jitter)
}

func mayWantType(p *heartbeat.Process, eventType string) bool {
	filter, ok := changes.DecodeFilter[Filter](p.Filter)
	return !ok || len(filter.Types) == 0 || slices.Contains(filter.Types, eventType)
}

// In an ordered group, retrying the events of a type that no process handles would block their key for minutes each.
// Such an event therefore waits for a peer that handles the type, without using attempts. Once one event has waited in
// vain, the process rejects the type's events at once. It makes no difference whether the program's filter lacks the type
// or its handler does.
//
// The start of the wait is stored with the event, so neither a restart nor a gap between deliveries prolongs it. A peer
// that leaves without having refused the type may be a canary that is restarting, so the wait then starts again.

const (
	// rolloutTime is the wait. It covers a canary's restart, and consumers that start later than their publishers.
	rolloutTime = 5 * time.Minute
	// removalTime replaces it if the program has started without a type of the stored filter, as it does after the
	// removal of a handler. Every peer saves its heartbeat within this time.
	removalTime = heartbeat.Interval + 2*time.Second
	// longestTypeWait limits an event's wait, however often that starts again.
	longestTypeWait = 3 * rolloutTime
)

// rejectIfUnhandled returns the result for an event that blocks later ones, and whose type the program has refused.
func rejectIfUnhandled(ctx context.Context, l *lease.Lease, reason error, mayHandle func(heartbeat.Process) bool) error {
	run := consumer.RunOf(l)
	client := groupOf(run).stream.client
	key := groupType{run.Name, l.Event.Type}
	canStore := client.store.Capabilities().KeepsProgress
	since, length := planTypeWait(l)
	isUnhandled := false
	hasWaited := func(heartbeatAge time.Duration) bool {
		peers, err := client.heartbeats.DescribePeersSince(ctx, run.Name, time.Now().Add(-heartbeatAge))
		if client.consumers.HasOutage() || err != nil && !lacksHeartbeats(err) { // the heartbeats may be missing
			client.typeWaits.edit(key, func(w *typeWait) { w.restartedAt = time.Now() })
			return false
		}
		hasBegun := false
		wait := client.typeWaits.edit(key, func(w *typeWait) { hasBegun = w.followPeers(&peers, mayHandle) })
		if hasBegun {
			groupOf(run).newLogger().WarnContext(ctx, "no running process handles this type, so its events will become dead letters; "+
				"run a version that handles it, or retire it with rheo.Ignore", "type", key.name)
		}
		if !canStore {
			since = timing.Earlier(since, wait.beganAt)
		}
		isUnhandled = !slices.ContainsFunc(peers.Running, mayHandle)
		return isUnhandled && wait.isOver(since, length)
	}
	// Check again with a read that began after the fetch, because the cached list may miss a newly started process.
	if hasWaited(time.Second) && hasWaited(l.TimeSinceFetch()) {
		client.typeWaits.edit(key, func(w *typeWait) { w.rejectedAt = time.Now() })
		return Reject(reason)
	}
	handover := run.HandOver(reason, client.refusals.chooseDelay())
	if isUnhandled && canStore && !since.Equal(l.UnhandledSince()) {
		handover.UnhandledSince = since
	}
	return handover
}

// planTypeWait returns the start and the length of an event's wait.
func planTypeWait(l *lease.Lease) (since time.Time, length time.Duration) {
	run := consumer.RunOf(l)
	since = l.UnhandledSince()
	if since.IsZero() || since.After(time.Now()) { // another process's clock may be wrong
		since = time.Now()
	}
	own := groupOf(run).stream.client.ownFilters.find(run.Name)
	switch {
	case !slices.Contains(own.leftOut, l.Event.Type):
		return since, rolloutTime
	case run.IsDrain(): // a newer version's drain has no heartbeat between its runs, so give it time for a new event or type
		return timing.Earlier(since, timing.Later(l.Event.Timestamp, run.FilterChangedAt())), rolloutTime
	}
	return since, removalTime
}

type groupType struct {
	group store.GroupName
	name  string
}

// typeWaits has the waits of a client's unhandled types. It is safe for concurrent use.
type typeWaits struct {
	mu     sync.Mutex
	byType map[groupType]typeWait
}

// edit changes the type's wait, and returns the result.
func (w *typeWaits) edit(key groupType, change func(*typeWait)) typeWait {
	const maxTypes = 10_000 // a stream can have countless types, so the others share one wait
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byType == nil {
		w.byType = make(map[groupType]typeWait)
	}
	if _, ok := w.byType[key]; !ok && len(w.byType) >= maxTypes {
		key.name = ""
	}
	wait := w.byType[key]
	change(&wait)
	w.byType[key] = wait
	return wait
}

// typeWait is what a process remembers about a type that it has refused.
type typeWait struct {
	beganAt     time.Time // when it first found no peer for the type, after restartedAt
	restartedAt time.Time // when it last lost a peer that might have handled the type, or couldn't tell
	rejectedAt  time.Time
	peer        int64 // the process to which the last event was left, if any
}

// followPeers updates the wait, and reports whether it has just begun.
func (w *typeWait) followPeers(peers *heartbeat.Peers, mayHandle func(heartbeat.Process) bool) (hasBegun bool) {
	candidate := slices.IndexFunc(peers.Running, mayHandle)
	if candidate >= 0 {
		w.peer = peers.Running[candidate].ID
		return false
	}
	for _, p := range peers.Departed {
		if mayHandle(p) {
			w.restartedAt = timing.Later(w.restartedAt, p.SeenAt)
		}
	}
	isLastPeer := func(p heartbeat.Process) bool { return p.ID == w.peer }
	hasExpired := w.peer != 0 && !slices.ContainsFunc(peers.Running, isLastPeer) && !slices.ContainsFunc(peers.Departed, isLastPeer)
	if hasExpired {
		w.restartedAt = time.Now()
	}
	w.peer = 0
	hasBegun = w.beganAt.IsZero() || w.beganAt.Before(w.restartedAt)
	if hasBegun {
		w.beganAt = time.Now()
	}
	return hasBegun
}

// isOver reports whether an event whose own wait began at the given time may be rejected.
func (w *typeWait) isOver(since time.Time, length time.Duration) bool {
	isRejecting := w.rejectedAt.After(w.restartedAt)
	return isRejecting || time.Since(timing.Later(since, w.restartedAt)) >= length || time.Since(since) >= longestTypeWait
}
