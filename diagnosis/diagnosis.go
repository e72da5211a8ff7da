// Package diagnosis explains what is wrong with a group and what to do about it. The rheo command, the dashboard
// and the rheootel metrics are all based on its findings. Use it to build your own status page or alerts.
//
// A [Report] consists of a verdict, which says whether the work is getting done, and findings, which explain why.
// If several causes are holding up most of the work, the first of them takes on the verdict's severity.
//
// [Diagnose] is a pure function of a [State], which a [Reader] loads from the store. A [History] remembers your
// earlier readings, so that you get trends even if the consumers do not record a timeline:
//
//	var history diagnosis.History // keep it between calls
//	groups, err := client.Groups(ctx)
//	...
//	states, err := diagnosis.Reader{Client: client, History: &history}.Read(ctx, groups...)
//	...
//	for i := range states {
//		report := diagnosis.Diagnose(&states[i])
//	}
//
// [Cause] values are stable across releases, but messages and thresholds may change.
package diagnosis

import (
	"cmp"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/consumer/activity"
)

// State is a snapshot of what is known about a group. Only Group and Now are required; the other fields make the
// findings more precise.
type State struct {
	Group rheo.GroupInfo
	Now   time.Time
	Trend Trend
	// Timeline is the result of [rheo.Client.Timelines], and Schedule describes the stream's scheduled events. A
	// [Reader] does not fill in their exact count.
	Timeline rheo.Timeline
	Schedule rheo.ScheduleInfo
	// Limits is the result of [rheo.Group.Limits], or nil if it was not read. MoreLimits is true if further keys
	// may be limited.
	Limits     []rheo.Limit
	MoreLimits bool
	// NotReached is a sample of the events that the group has not read yet. OldestCall is the event whose handler
	// has been running longest.
	NotReached []rheo.Event
	OldestCall *rheo.Event
	// Pending is a sample of [rheo.Group.Pending], or nil if it was not read. MorePending is true if there are more
	// pending events.
	Pending     []rheo.PendingEvent
	MorePending bool
	// DeadLetters lists the dead letters from the last 24 hours, newest first, or is nil if they were not read.
	// MoreDeadLetters is true if the list is incomplete.
	DeadLetters     []rheo.DeadLetter
	MoreDeadLetters bool
	// Cancelled is how many of the unfinished events are cancelled jobs, which count as no backlog. A [Reader] does not
	// fill it in.
	Cancelled int64
	// FormatTime formats the times that appear in messages. Default: a format like 2026-05-17 09:30:00Z.
	FormatTime func(time.Time) string

	// seen holds earlier readings from a History.
	seen         []rheo.Sample
	laterPending []rheo.PendingEvent // a sample of the pending events beyond Pending
	// laterLimits continues Limits for the advice about failed events, and moreLaterLimits is its MoreLimits.
	laterLimits     []rheo.Limit
	moreLaterLimits bool
	missing         []string // the parts that a Reader could not read
	nameAlone       string   // the stream's name in commands, or "" for its own
}

// Report is the diagnosis of a group.
type Report struct {
	// Verdict is [Critical] if almost nothing succeeds while work is overdue or events are becoming dead letters.
	// It is [Warning] if the backlog keeps growing, if some events or processes keep failing, or if too much data
	// is Missing to tell. Otherwise it is empty. VerdictText states it in a sentence, and the first finding is
	// always at least as severe.
	Verdict     Severity `json:"verdict,omitempty"`
	VerdictText string   `json:"verdict_text"`
	// Missing names what the [Reader] could not read: "timeline", "scheduled events", "limits", "unfinished events" or
	// "dead letters". The report then has an [Incomplete] finding, which is a warning if the verdict is unknown.
	Missing []string `json:"missing,omitempty"`
	// MayGiveUp is true if it is reasonable to suggest giving up on the failed events. It is false if they may have
	// failed because of an outage.
	MayGiveUp bool `json:"may_give_up,omitempty"`
	// Findings is sorted with the most severe first. It is empty for a healthy group.
	Findings []Finding `json:"findings,omitempty"`
	// KeepsUp is true only if there is evidence that the group is keeping up: no event is waiting for a consumer,
	// the oldest one has only just arrived, the backlog is not growing, or the last Drain run left only a few
	// events. If it is false and there are no findings, it is too early to tell.
	KeepsUp bool `json:"keeps_up"`
	// Outlook is nil unless the group has a backlog and a trend.
	Outlook *Outlook `json:"outlook,omitempty"`
}

// Finding is one thing that is wrong with a group, or worth knowing.
type Finding struct {
	Cause    Cause    `json:"cause"`
	Severity Severity `json:"severity"`
	// Summary is a phrase to display after the group's name, such as "has no consumer".
	Summary string `json:"summary"`
	// Detail explains the finding in full sentences, which lead up to Error if there is one.
	Detail string `json:"detail,omitempty"`
	// Error comes from a handler, so it can contain arbitrary characters. Escape it before you show it.
	Error string `json:"error,omitempty"`
	// Advice says what to do, and is empty if the cause is unknown. If there is a Command, its last sentence introduces
	// it.
	Advice  string   `json:"advice"`
	Command *Command `json:"command,omitempty"`
}

// Command is a suggested invocation of the rheo command. Args and Value are not shell-quoted. TIME and RATE are
// placeholders for values that you choose. For the normal priority of a job queue, a [Reader] makes the stream
// QUEUE:normal, because the queue's name would cover its other priorities too.
type Command struct {
	Name  string   `json:"name"` // such as "group resume"
	Args  []string `json:"args"`
	Flag  string   `json:"flag,omitempty"` // such as "--key"
	Value string   `json:"value,omitempty"`
}

// Severity indicates how urgent a finding is.
type Severity string

const (
	// Critical means that work has stopped and will not resume until someone intervenes.
	Critical Severity = "critical"
	// Warning means that the group needs attention, but is either still doing most of its work or was stopped on
	// purpose.
	Warning Severity = "warning"
	// Info needs no action.
	Info Severity = "info"
)

// Cause names the kind of a finding.
type Cause string

// The possible causes. See docs/reference/diagnosis.md for when each one applies.
const (
	BeyondEnd     Cause = "beyond_end"     // the group's position lies after the end of the log
	NoConsumer    Cause = "no_consumer"    // no process is consuming the group
	AllFailing    Cause = "all_failing"    // every handler call is failing
	Blocked       Cause = "blocked"        // a partition is delivering no new events to the group
	NotFetching   Cause = "not_fetching"   // consumers are running, but not fetching the waiting events
	Paused        Cause = "paused"         // an operator has paused the group
	HandlersStuck Cause = "handlers_stuck" // events are in flight and more are waiting, but none finish
	PoolFull      Cause = "pool_full"      // events are waiting while the connection pool is full
	SomeFailing   Cause = "some_failing"   // the circuit breaker is open for some keys or types
	Retrying      Cause = "retrying"       // events are failing repeatedly
	FallingBehind Cause = "falling_behind" // the backlog is growing
	RateLimited   Cause = "rate_limited"   // events are held back by Rate or RatePerKey
	Throttled     Cause = "throttled"      // a handler has throttled a key or the group
	KeyPaused     Cause = "key_paused"     // an operator has paused a key
	Backlog       Cause = "backlog"        // there is a backlog, but no sign that it is growing
	OldEvent      Cause = "old_event"      // a handler is hanging
	DeadLetters   Cause = "dead_letters"   // the group has given up on events
	Missed        Cause = "missed"         // events were removed before the group could read them

	ProcessFailing     Cause = "process_failing"     // calls fail in some processes, and succeed in the others
	Released           Cause = "released"            // handlers keep releasing the same events
	ConcurrencyLimited Cause = "concurrency_limited" // events are held back by MaxConcurrent
	FilterConflict     Cause = "filter_conflict"     // the stored filter is not what the processes ask for
	ScheduleLate       Cause = "schedule_late"       // scheduled events are overdue although consumers are running
	NoProgress         Cause = "no_progress"         // work is not getting done, and no other cause explains it
	StoreSlow          Cause = "store_slow"          // handlers are idle because store calls are slow
	Incomplete         Cause = "incomplete"          // the store did not return all details of the group
	KeyBlocked         Cause = "key_blocked"         // failing events block their keys or partitions under StrictOrder
)

var (
	severities = []Severity{Critical, Warning, Info}
	causes     = []Cause{
		BeyondEnd, NoConsumer, AllFailing, Blocked, NotFetching, Paused, HandlersStuck, ProcessFailing, PoolFull,
		SomeFailing, KeyBlocked, Retrying, Released, ScheduleLate, NoProgress, StoreSlow, RateLimited, ConcurrencyLimited, Throttled, OldEvent,
		FallingBehind, FilterConflict, KeyPaused, Backlog, DeadLetters, Incomplete, Missed,
	}
)

// Compare orders findings with the most severe first. They may belong to different groups.
func Compare(a, b *Finding) int {
	return cmp.Or(
		slices.Index(severities, a.Severity)-slices.Index(severities, b.Severity),
		slices.Index(causes, a.Cause)-slices.Index(causes, b.Cause),
	)
}

// IsPast reports whether the finding is purely historical, such as old dead letters. Overviews of many groups omit
// these findings.
func (f *Finding) IsPast() bool {
	return f.Severity == Info && (f.Cause == DeadLetters || f.Cause == Missed)
}

// Current returns the findings that are not historical; see [Finding.IsPast].
func (r *Report) Current() []Finding {
	return slices.DeleteFunc(slices.Clone(r.Findings), func(f Finding) bool { return f.IsPast() })
}

// Diagnose returns the verdict and the findings of a group. It reads neither the store nor the clock.
func Diagnose(s *State) Report {
	d := newDiagnosis(s)
	var report Report
	d.verdict, report.VerdictText = d.judgeWork()
	report.Verdict = d.verdict
	isUnknown := d.isVerdictUnknown(d.verdict)
	if isUnknown {
		d.verdict = ""
		report.Verdict = Warning
		report.VerdictText = "The group's health is unknown, because some details could not be read."
	}

	// The order matters: likelier causes come first, and a check may depend on the findings of earlier checks.
	d.checkPosition()
	d.checkPause()
	d.checkConsumers()
	d.checkBlocked()
	d.checkOutage()
	d.checkCalls()
	d.checkProcesses()
	d.checkHolds()
	d.checkRetries()
	d.checkKeyPauses()
	d.checkThrottles()
	d.checkReleases()
	d.checkSchedule()
	d.checkPools()
	d.checkRates()
	d.checkConcurrency()
	d.checkPriorities()
	d.checkStore()
	d.checkFetches()
	d.checkSpeed()
	d.explainVerdict()
	d.noteMissingEvidence()
	d.checkFilters()
	d.checkDeadLetters()
	d.checkMissed()
	d.checkMissing(isUnknown)
	d.mentionGroupPause()

	d.sortFindings()
	report.Missing = s.missing
	report.Findings = d.findings
	report.Outlook = d.describeOutlook()
	report.KeepsUp = len(report.Current()) == 0 && d.showsThatItKeepsUp()
	report.MayGiveUp = d.mayGiveUp()
	return report
}

type diagnosis struct {
	*State
	g   *rheo.GroupInfo
	age time.Duration // age of the oldest unfinished event

	// Only newDiagnosis sets the following fields. Each may depend on the fields that were set before it.
	samples      []rheo.Sample   // oldest first; the last sample is the present
	calls        activity.Report // summed over all processes
	hasEvidence  bool            // the group has processes, and all of them report call statistics
	callLimit    time.Duration
	lastProgress time.Time
	failed       int64         // unfinished events that have failed
	longestStay  time.Duration // the longest that any event can have been unfinished
	likelyStay   time.Duration // a best guess at how long the oldest event has been unfinished
	work         work
	isRising     bool
	badProcesses []rheo.ProcessInfo
	rejected     []rheo.DeadLetter // recent dead letters, set only if nearly all events are being rejected

	verdict   Severity
	findings  []Finding
	obstacles []Cause
}

func newDiagnosis(s *State) *diagnosis {
	samples := s.listSamples() // with the cancelled jobs, whose absence from the last sample would look like progress
	s = s.dropCancelled()
	d := &diagnosis{State: s, g: &s.Group, age: s.measureAge(), samples: samples, failed: s.countFailed()}
	d.readEvidence()
	d.longestStay = d.measureLongestStay()
	d.likelyStay = min(d.longestStay, d.estimateOldestStay())
	d.work = d.measureWork()
	d.isRising = d.doLowPointsRise()
	d.badProcesses = d.findBadProcesses()
	d.rejected = d.findMassRejection()
	return d
}

func (s *State) measureAge() time.Duration {
	if s.Group.OldestUnfinished.IsZero() {
		return 0
	}
	return max(0, s.Now.Sub(s.Group.OldestUnfinished))
}

func (d *diagnosis) add(f Finding) { d.findings = append(d.findings, f) }

func (d *diagnosis) addObstacle(f Finding) {
	switch {
	case len(d.obstacles) > 0:
	case d.verdict == Critical:
		f.Severity = Critical
	case d.isRising && f.Severity == Info:
		f.Severity = Warning
	}
	d.obstacles = append(d.obstacles, f.Cause)
	d.add(f)
}

// addFor adds a finding that affects the given number of events. If they make up at least half of the backlog, the
// finding is recorded as a main cause, or obstacle. The first obstacle takes on the verdict's severity.
func (d *diagnosis) addFor(events int64, f Finding) {
	if events > 0 && 2*events >= d.work.backlogNotReached+d.work.backlogRetrying {
		d.addObstacle(f)
	} else {
		d.add(f)
	}
}

func (d *diagnosis) hasFinding(cause Cause) bool {
	return slices.ContainsFunc(d.findings, func(f Finding) bool { return f.Cause == cause })
}

func (d *diagnosis) sortFindings() {
	slices.SortStableFunc(d.findings, func(a, b Finding) int { return Compare(&a, &b) })
}

func (d *diagnosis) explainVerdict() {
	explains := func(f Finding) bool { return f.Severity == Critical || f.Severity == d.verdict && f.Cause != KeyPaused }
	if d.verdict == "" || slices.ContainsFunc(d.findings, explains) {
		return
	}
	d.add(Finding{
		Cause: NoProgress, Severity: d.verdict, Summary: "is leaving work unfinished",
		Detail:  joinSentences(d.describeWaiting(), d.describeLastProgress(), d.describeLoad()),
		Advice:  "Check its processes' logs for crashes, lost leases and store errors. To see the events:",
		Command: d.command("pending"),
	})
}

func (d *diagnosis) noteMissingEvidence() {
	d.sortFindings()
	if len(d.findings) > 0 && d.findings[0].Cause != Paused && d.findings[0].Cause != KeyPaused {
		d.findings[0].Detail = joinSentences(d.describeMissingEvidence(), d.findings[0].Detail)
	}
}

// addLimit is addFor for a finding about a rate, concurrency or pool limit. A limit can slow a group down but cannot
// stop it, so it is never blamed for a critical verdict.
func (d *diagnosis) addLimit(events int64, f Finding) {
	if d.verdict == Critical {
		events = 0
	}
	d.addFor(events, f)
}
