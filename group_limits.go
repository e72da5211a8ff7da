package rheo

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/consumer/limiter"
	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/internal/rates/ratestate"
	"github.com/rheo-go/rheo/store"
)

// Rate limits, throttles and key pauses (group_pause.go) all come down to a time before which a key, or the whole group,
// receives no events. Package internal/rates/ratestate stores that time in one record per key and one for the group,
// and internal/consumer/limiter enforces it in each consumer.

// Rate is a rate limit, expressed as a number of events per period, such as 100 per minute. It counts every
// delivery to a handler across all processes, including retries.
//
// Events are spaced evenly, so 100 per minute means one every 0.6 seconds, and idle time earns no credit. The number of
// events in one period can exceed the limit by one burst, which is 250ms worth of events, rounded up.
//
// In [GroupConfig], the zero value leaves the group's current rate unchanged. To remove a rate limit, set Events to -1.
type Rate struct {
	// Events is the number of events allowed per period, from 1 to 1,000,000,000.
	Events int `json:"events"`
	// Per is the period, from 1ms to 365 days.
	Per time.Duration `json:"per"`
}

var periods = map[string]time.Duration{"s": time.Second, "m": time.Minute, "h": time.Hour, "d": 24 * time.Hour}

// ParseRate parses a rate such as "10/s", "100/m", "1000/h", "5000/d" or "30/15m". For "none", it returns the rate
// that removes a limit.
func ParseRate(text string) (Rate, error) {
	if text == "none" {
		return Rate{Events: -1}, nil
	}
	events, period, _ := strings.Cut(text, "/")
	n, err := strconv.Atoi(events)
	per, isNamed := periods[period]
	if err == nil && !isNamed {
		per, err = time.ParseDuration(period)
	}
	if err != nil || n < 1 {
		return Rate{}, invalidf("rate", "is %q, must be a number of events and a period, such as 10/s, 100/m or 30/15m, or none", text)
	}
	rate := Rate{Events: n, Per: per}
	if err := rate.check("rate"); err != nil {
		return Rate{}, err
	}
	return rate, nil
}

// String returns the rate in the format accepted by [ParseRate].
func (r Rate) String() string {
	if r.Events <= 0 {
		return "none"
	}
	for name, per := range periods {
		if per == r.Per {
			return fmt.Sprintf("%d/%s", r.Events, name)
		}
	}
	period := r.Per.String()
	if r.Per%time.Minute == 0 {
		period = strings.TrimSuffix(period, "0s")
	}
	if r.Per%time.Hour == 0 {
		period = strings.TrimSuffix(period, "0m")
	}
	return fmt.Sprintf("%d/%s", r.Events, period)
}

func (r Rate) check(field string) error {
	const maxEvents = 1_000_000_000
	switch {
	case r == Rate{}, r.Events == -1:
		return nil
	case r.Events < 1 || r.Events > maxEvents:
		return invalidf(field, "has %d events, must have 1 to %d, or -1 for no limit", r.Events, maxEvents)
	case r.Per < time.Millisecond || r.Per > store.MaxDelay:
		return invalidf(field, "has the period %v, must be from 1ms to 365 days", r.Per)
	}
	return nil
}

// checkRates validates the rates, and checks that the store supports the limit records that rates and MaxConcurrent
// need.
func (g *Group) checkRates(c *GroupConfig) error {
	if err := c.Rate.check("GroupConfig.Rate"); err != nil {
		return err
	}
	if err := c.RatePerKey.check("GroupConfig.RatePerKey"); err != nil {
		return err
	}
	if c.Rate.Events <= 0 && c.RatePerKey.Events <= 0 && c.MaxConcurrent <= 0 {
		return nil
	}
	return g.stream.client.store.checkLimitKeeper()
}

// followRateChange unblocks the keys that are still waiting under the previous RatePerKey. If the rate was removed, it
// also deletes their records, because consumers of an unlimited group never visit them.
func (g *Group) followRateChange(ctx context.Context, before, after Rate) error {
	if before == (Rate{}) || before == after {
		return nil
	}
	if err := g.openKeys(ctx, nil); err != nil {
		return fmt.Errorf("%w: RatePerKey was changed, but waiting keys may follow it only after %v: %w", ErrAmbiguous, limiter.MaxClosedTime, err)
	}
	if after.Events > 0 {
		return nil
	}
	if err := g.newLimitRecords(anyGroupID).ForgetKeyRates(ctx); err != nil {
		return fmt.Errorf("%w: RatePerKey is removed, but records of its keys may be left; to remove them, set a rate and remove it again: %w", ErrAmbiguous, err)
	}
	return nil
}

// Throttle stops all processes from delivering events with the current event's key until delay has elapsed. If the
// event has no key, the whole group waits. Return it from a handler when a service reports too many requests. The
// event is redelivered afterwards, and the attempt does not count.
//
// Running handlers are not interrupted, and other processes may start new ones for up to 5 seconds. A shorter delay
// never replaces a longer one. To lift the throttle early, call [Group.ResumeKey], or [Group.Resume] for the whole
// group. If the store does not implement [store.LimitKeeper], Throttle behaves like [Release].
func Throttle(delay time.Duration) error {
	return &consumer.OutcomeError{Kind: store.Release, Delay: min(max(delay, 0), store.MaxDelay), IsThrottle: true}
}

// ThrottleGroup is like [Throttle], but the whole group waits, even if the event has a key. Return it if all keys
// share the overloaded service. To end the wait early, call [Group.Resume].
func ThrottleGroup(delay time.Duration) error {
	return &consumer.OutcomeError{Kind: store.Release, Delay: min(max(delay, 0), store.MaxDelay), IsThrottle: true, IsForGroup: true}
}

// anyGroupID matches whichever group currently has the name, even if it was recreated.
const anyGroupID = ""

// newLimitRecords returns the limit records of the group with the given ID, which may be anyGroupID.
func (g *Group) newLimitRecords(id string) ratestate.Records {
	return ratestate.Records{
		Keeper: g.stream.client.store, Unsupported: g.stream.client.store.checkLimitKeeper(),
		Group: store.LimitGroup{Stream: g.stream.name, Group: g.name, GroupID: id},
	}
}

// openKeys makes the keys fetchable again, or all keys if the list is empty. Call it after shortening a key's wait,
// because consumers tell the store to skip a waiting key for a while ([store.Turns].Closed).
func (g *Group) openKeys(ctx context.Context, keys []string) error {
	_, err := g.stream.client.store.Repair(ctx, store.RepairRequest{Stream: g.stream.name, Group: g.name, Action: store.OpenKeys, Keys: keys})
	return err
}

// Limit describes a key, or a whole group, whose events are currently being held back.
type Limit struct {
	// Key is empty for a group-wide limit. It is "(erased)" if the key's events were erased, in which case you must
	// pass the original key to [Group.ResumeKey].
	Key  string    `json:"key,omitempty"`
	Kind LimitKind `json:"kind"`
	// Until is when the wait ends, or the latest end time if the wait has several causes. Until is zero for a pause
	// that lasts until [Group.ResumeKey].
	Until time.Time `json:"until,omitzero"`
	// Reason is the text that was passed to [Group.PauseKey].
	Reason string `json:"reason,omitempty"`
}

// LimitKind is the cause of a [Limit]. If several apply, the first one listed below is reported.
type LimitKind string

const (
	// LimitPause comes from [Group.PauseKey].
	LimitPause LimitKind = "pause"
	// LimitThrottle comes from a handler that returned [Throttle].
	LimitThrottle LimitKind = "throttle"
	// LimitRate means that [GroupConfig].Rate or RatePerKey is exhausted and the group has waiting events, though
	// not necessarily with this key.
	LimitRate LimitKind = "rate"
)

// Limits lists the rate limits, throttles and key pauses that are currently holding events back. A group-wide limit
// comes first, followed by the limits on individual keys, longest wait first. The keys argument is the maximum number
// of keys to list, from 1 to 10,000. There is no need to call Limits unless [GroupInfo].HasLimits is true.
func (g *Group) Limits(ctx context.Context, keys int) ([]Limit, error) {
	limits, err := g.readLimits(ctx, keys)
	return limits, g.wrapError("read the limits of", err)
}

func (g *Group) readLimits(ctx context.Context, keys int) ([]Limit, error) {
	if err := checkRange("keys", int64(keys), 1, store.MaxBatch); err != nil {
		return nil, err
	}
	info, err := g.readInfo(store.AllowPending(ctx))
	if err != nil || !info.HasLimits {
		return nil, err
	}
	records := g.newLimitRecords(info.ID)
	group, err := records.Read(ctx, rates.Group)
	if err != nil {
		return nil, err
	}
	states, now, err := records.ReadLongest(ctx, keys)
	if err != nil {
		return nil, err
	}
	rule := rates.Rule{Rate: store.Rate(info.Config.Rate), PerKey: store.Rate(info.Config.RatePerKey)}
	limits := appendLimit(nil, rule, rates.Group, group.States[rates.Group], group.Now)
	for _, state := range states {
		limits = appendLimit(limits, rule, rates.Key(state.Key), state, now)
	}
	if info.Unfinished <= info.InFlight { // no event is waiting, so no rate is holding anything back
		limits = slices.DeleteFunc(limits, func(l Limit) bool { return l.Kind == LimitRate })
	}
	return limits, nil
}

// appendLimit appends the limit that s currently imposes, if any. The end time comes from the same rule that consumers
// follow, so it accounts for every reason to wait.
func appendLimit(limits []Limit, rule rates.Rule, scope rates.Scope, s rates.State, now rates.Time) []Limit {
	// A key with a backlog must stay listed during the moment between the end of its wait and its next fetch.
	const fetchTime = 200 * time.Millisecond
	limit := Limit{Key: s.Key}
	switch {
	case s.PausedUntil > now:
		limit.Kind = LimitPause
		limit.Reason = s.PauseReason
	case s.ThrottledUntil > now:
		limit.Kind = LimitThrottle
	case rule.RateUntil(scope, s, now).Add(fetchTime) > now:
		limit.Kind = LimitRate
	default:
		return limits
	}
	if until := rule.Until(scope, s, now); until != rates.Never {
		limit.Until = max(until, now).UTC()
	}
	return append(limits, limit)
}
