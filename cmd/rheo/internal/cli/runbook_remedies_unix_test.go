//go:build unix

package cli

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

var remedies = []remedy{
	{"Runbook", "the doctor", askDoctorOfHealthyShop},
	{"A group is stuck", "diagnosis", diagnoseStuckGroup},
	{"No consumer is fetching", "start the service", startStoppedService},
	{"No consumer is fetching", "assign every partition", assignEveryPartition},
	{"Handlers are hanging", "restart", restartHangingProcess},
	{"Events keep failing", "retry now", retryAfterOutage},
	{"Events keep failing", "give up", giveUpOneEvent},
	{"A key is blocked", "retry now", unblockKeyByRetry},
	{"A key is blocked", "give up", unblockKeyByGivingUp},
	{"One process is broken", "stop it", stopBrokenProcess},
	{"The backlog is growing", "cap a key", capDominantKey},
	{"Nothing fails, but nothing finishes", "throttled group", liftThrottleOfGroup},
	{"Nothing fails, but nothing finishes", "throttled key", liftThrottleOfKey},
	{"A partition delivers nothing", "beyond the end", seekFromBeyondEnd},
	{"Events have become dead letters", "redrive", redriveOneThenRest},
	{"Events have become dead letters", "ordered group", redeliverInOrder},
	{"Events have become dead letters", "recent ones", redriveRecentFailures},
	{"Events were skipped", "a removal is rolled back", replayAfterRollback},
	{"Events were skipped", "a new type", replayNewType},
	{jobsSection, "a support ticket", answerTicketAboutJob},
	{"Pause a group", "across a restart", pauseAcrossRestart},
	{"Purge a backlog", "give-up says what it leaves", giveUpLeavesBacklog},
	{"Give up on a key", "beside another group", purgeKeyByPause},
	{"Skip a type", "beside another group", purgeTypeByFilter},
	{"Skip a type", "with a filter", purgeTypeOfFilteredGroup},
	{"Erase a backlog", "key", purgeKeyByErasure},
	{"Purge scheduled events", "key and type", cancelScheduled},
	{"The disk is filling up", "no retention", findStreamWithoutLimit},
	{"RheoVerdictMissing", "ask the command", askForVerdict},
	{"Who runs a group", "two processes", listProcesses},
}

var commandsTestedElsewhere = []string{
	"rheo dashboard", // runs until Ctrl-C; see dashboard_test.go
	"rheo migrate",   // prepares the PostgreSQL store of every remedy; see also migrate_test.go
}

var errCardService = errors.New("card service: connection refused")

// startFailing starts the service, in which the events bad-1 to bad-n then wait an hour for their second attempt.
func (s *shop) startFailing(n int) (ids []string) {
	s.config.MinRetryDelay = time.Hour
	s.fail("bad", errCardService)
	s.start()
	ids = s.add("bad", n, acme, reminder)
	s.awaitRetries(n)
	s.awaitFlow()
	return ids
}

// startBlocked starts the service with StrictOrder. The event bad-1 fails, and the events in the result wait behind it.
func (s *shop) startBlocked() (behind []string) {
	s.config = rheo.GroupConfig{Ordering: rheo.OrderingKey, StrictOrder: true}
	s.startFailing(1)
	behind = s.add("behind", 5, acme, placed)
	s.awaitFlow()
	return behind
}

// startRejecting starts the service, which makes dead letters of the events bad-1 to bad-n.
func (s *shop) startRejecting(n int) (ids []string) {
	s.fail("bad", rheo.Reject(errCardService))
	s.start()
	ids = s.add("bad", n, acme, placed)
	s.awaitDeadLetters(int64(n))
	s.awaitFlow()
	return ids
}

// startThrottled starts the service, whose handler answers the event bad-1 with the throttle, but only once.
func (s *shop) startThrottled(throttle error) {
	s.fail("bad", throttle)
	s.start()
	s.add("bad", 1, acme, placed)
	s.await("the throttle is stored", func() bool {
		return s.countCalls("bad") > 0 && strings.Contains(s.rheo("pending", "orders", "billing", "--id", "bad-1"), "throttled")
	})
	s.fixHandler()
}

func (s *shop) checkOrder(prefix string, want ...string) {
	s.t.Helper()
	if got := s.listHandled(prefix); !slices.Equal(got, want) {
		s.t.Errorf("handled %q, want %q", got, want)
	}
}

func askDoctorOfHealthyShop(r *reader) {
	r.start()
	r.awaitFlow()
	contains(r.t, r.run("rheo doctor"), "has 1 stream and 1 group")
}

func diagnoseStuckGroup(r *reader) {
	r.startFailing(3)
	contains(r.t, r.run("rheo lag"), "STREAM  GROUP", "UNFINISHED  IN FLIGHT  WAITING", "billing")
	contains(r.t, r.run("rheo group info"), "waiting for a retry", errCardService.Error())
	contains(r.t, r.run("rheo pending"), "bad-1", "bad-3", errCardService.Error())
}

func startStoppedService(r *reader) {
	r.ensureGroup("deploy")
	waiting := r.add("waiting", 20, acme, placed)
	contains(r.t, r.run("rheo group info"), "not reached")
	r.start()
	r.awaitHandled(waiting...)
}

func assignEveryPartition(r *reader) {
	r.options.Partitions = []int{0}
	process := r.start()
	r.await("only the other partition has a backlog", func() bool {
		partitions := r.info().Partitions
		return partitions[0].Frontier > 0 && partitions[1].NotReached > 0
	})
	r.await("the process is listed", func() bool { return strings.Contains(r.run("rheo group info"), process) })
	r.options.Partitions = []int{1}
	r.start()
}

func restartHangingProcess(r *reader) {
	r.hang("bad")
	r.start()
	hanging := r.add("bad", 3, acme, placed)
	r.await("the handlers hang", func() bool { return r.countCalls("bad") == len(hanging) })
	r.fixHandler() // only for new calls
	r.restart()
	r.awaitHandled(hanging...)
}

func retryAfterOutage(r *reader) {
	failed := r.startFailing(3)
	contains(r.t, r.run("rheo group info"), errCardService.Error())
	r.fixHandler()
	r.run("rheo retry-now")
	r.awaitHandled(failed...)
}

func giveUpOneEvent(r *reader) {
	r.startFailing(3)
	r.values["ID"] = "bad-2"
	r.run("rheo give-up")
	r.awaitDeadLetters(1)
	r.awaitRetries(2)
	contains(r.t, r.rheo("dead-letters", "orders", "billing", "--each"), "bad-2")
}

func unblockKeyByRetry(r *reader) {
	behind := r.startBlocked()
	contains(r.t, r.run("rheo group info"), errCardService.Error())
	contains(r.t, r.run("rheo pending"), "bad-1")
	r.checkOrder("b")
	r.fixHandler()
	r.run("rheo retry-now")
	r.awaitHandled(behind...)
	r.checkOrder("b", append([]string{"bad-1"}, behind...)...)
}

func unblockKeyByGivingUp(r *reader) {
	r.groupName = "index"
	behind := r.startBlocked()
	r.values["ID"] = "bad-1"
	r.run("rheo give-up")
	r.awaitHandled(behind...)
	r.checkOrder("b", behind...)
	r.awaitDeadLetters(1)
}

func stopBrokenProcess(r *reader) {
	var failures atomic.Int64
	broken := r.startWith(func(context.Context, *rheo.Delivery) error {
		failures.Add(1)
		return errCardService
	})
	r.await("the process fails", func() bool { return failures.Load() > 0 })
	r.start()
	r.stops[broken]()
}

func capDominantKey(r *reader) {
	r.options.Concurrency = 8
	r.ensureGroup("deploy")
	r.run("rheo group set")
	release := r.hang("hot")
	hot := r.add("hot", 20, acme, placed)
	r.start()
	limit := r.info().Config.MaxPerKey
	r.await("the key has its share", func() bool { return r.countCalls("hot") >= limit })
	r.awaitFlow()
	if n := r.countCalls("hot"); n != limit {
		r.t.Errorf("the key has %d handlers, want %d", n, limit)
	}
	release()
	r.awaitHandled(hot...)
}

func liftThrottleOfGroup(r *reader) {
	r.startThrottled(rheo.ThrottleGroup(time.Hour))
	r.run("rheo group resume orders billing")
	r.awaitHandled("bad-1")
}

func liftThrottleOfKey(r *reader) {
	r.startThrottled(rheo.Throttle(time.Hour))
	r.awaitFlow()
	r.run("rheo group resume orders billing --key")
	r.awaitHandled("bad-1")
}

func seekFromBeyondEnd(r *reader) {
	must(r.t, r.store.EnsureGroup(r.t.Context(), "orders", "billing", rheo.GroupConfig{}, []int64{1_000_000, 1_000_000}))
	restored := r.add("restored", 5, acme, placed)
	contains(r.t, r.rheo("lag", "--json"), "beyond_end")
	r.run("rheo group seek")
	r.start()
	r.awaitHandled(restored...)
}

func redriveOneThenRest(r *reader) {
	dead := r.startRejecting(4)
	contains(r.t, r.run("rheo dead-letters orders billing"), "4  ", errCardService.Error())
	contains(r.t, r.run("rheo dead-letters orders billing --each"), dead...)
	r.fixHandler()
	r.values["ID"] = dead[0]
	r.run("rheo redrive orders billing --id")
	r.awaitHandled(dead[0])
	r.awaitDeadLetters(3)
	r.run("rheo redrive orders billing")
	r.awaitHandled(dead...)
	r.awaitDeadLetters(0)
}

func redriveRecentFailures(r *reader) {
	r.startRejecting(1)
	_, err := r.orders.Append(r.t.Context(), rheo.Event{ID: "bad-old", Key: acme, Type: placed, Timestamp: time.Now().Add(-day)})
	must(r.t, err)
	r.awaitDeadLetters(2)
	r.fixHandler()
	r.run("rheo redrive orders billing --failed-since")
	r.awaitHandled("bad-1", "bad-old")
}

// deployTypes restarts the service with another filter.
func (s *shop) deployTypes(revision int, types ...string) {
	s.config = rheo.GroupConfig{Filter: rheo.Filter{Types: types}, Revision: revision}
	s.restart()
}

// addAndPass appends reminders, and waits until the group has handled or skipped them.
func (s *shop) addAndPass(name string) (ids []string) {
	ids = s.add(name, 5, acme, reminder)
	s.rheo("wait", "orders", "billing")
	return ids
}

func replayAfterRollback(r *reader) {
	r.deployTypes(1, placed, reminder)
	before := r.addAndPass("reminder-before")
	r.deployTypes(2, placed)
	r.rheo("group", "set", "orders", "billing", "--type", placed)
	r.deployTypes(1, placed, reminder)
	skipped := r.addAndPass("reminder-skipped")
	r.await("the conflict is reported", func() bool { return strings.Contains(r.run("rheo group info"), "Revision 3") })

	r.deployTypes(3, placed, reminder)
	after := r.addAndPass("reminder-after")
	contains(r.t, r.run("rheo group info"), "skipped 5 events of type "+reminder)
	r.run("rheo replay orders billing --skipped")
	r.rheo("wait", "orders", "billing")
	r.awaitHandled(slices.Concat(before, skipped, after)...)
	if n := r.countCalls("reminder"); n != 15 {
		r.t.Errorf("15 reminders have caused %d calls", n)
	}
}

func replayNewType(r *reader) {
	r.deployTypes(1, placed)
	skipped := r.addAndPass("reminder")
	r.deployTypes(1, placed, reminder)
	contains(r.t, r.run("rheo replay orders billing --skipped"), "0 skipped events")
	r.run("rheo replay orders billing --type")
	r.awaitHandled(skipped...)
}

func redeliverInOrder(r *reader) {
	r.config.Ordering = rheo.OrderingKey
	r.startRejecting(1)
	r.add("behind", 2, acme, placed)
	r.rheo("wait", "orders", "billing")
	r.fixHandler()
	advised := r.listAdvised(r.expectExit(exitFailed, "redrive", "orders", "billing"), 2)
	r.paste(advised[0])
	r.rheo("wait", "orders", "billing")
	r.checkOrder("b", "behind-1", "behind-2", "bad-1", "behind-1", "behind-2")
	r.awaitDeadLetters(0)
}

func pauseAcrossRestart(r *reader) {
	release := r.hang("running")
	r.start()
	r.add("running", 1, acme, placed)
	r.await("a handler runs", func() bool { return r.countCalls("running") == 1 })
	r.run("rheo group pause")
	contains(r.t, r.run("rheo group info"), "is paused", "wrong tax rate", "in flight")
	release()
	r.awaitHandled("running-1")
	r.await("nothing is in flight", func() bool { return r.info().InFlight == 0 })
	waiting := r.add("waiting", 5, acme, placed)
	r.stopAll()
	process := r.start()
	r.await("the new process runs", func() bool { return strings.Contains(r.run("rheo group info"), process) })
	if r.info().Paused == "" || r.countCalls("waiting") > 0 {
		r.t.Error("the restart has ended the pause")
	}
	r.run("rheo group resume")
	r.awaitHandled(waiting...)
}

// startWithBacklog gives the customer acme a backlog of reminders. The events bad-failed-1 and bad-failed-2 wait for a
// retry, and the group has not reached the 200 events bad-new-N. Another group, audit, has handled nothing.
// The service is busy until it restarts or the result is called.
func (s *shop) startWithBacklog() (release func()) {
	s.rheo("group", "create", "orders", "audit", "--ordering", "none")
	s.config.MinRetryDelay = time.Hour
	s.fail("bad", errCardService)
	s.start()
	s.add("bad-failed", 2, acme, reminder)
	s.awaitRetries(2)
	s.stopAll()
	release = s.startBusy()
	s.add("bad-new", 200, acme, reminder)
	return release
}

// checkPurged checks that the backlog is gone for good, and that new events of its key and type are delivered.
func (s *shop) checkPurged() {
	s.t.Helper()
	s.restart()
	s.awaitHandled(s.add("good", 1, acme, reminder)...)
	s.checkNeverRun("bad-new")
	s.checkOrder("bad")
}

// countForAudit returns how many of the backlog's events the other group receives.
func (s *shop) countForAudit() int {
	var n atomic.Int64
	s.groupName = "audit"
	s.config = rheo.GroupConfig{}
	process := s.startWith(func(_ context.Context, d *rheo.Delivery) error {
		if strings.HasPrefix(d.ID, "bad") {
			n.Add(1)
		}
		return nil
	})
	s.rheo("wait", "orders", "audit")
	s.stops[process]()
	s.groupName = "billing"
	return int(n.Load())
}

func giveUpLeavesBacklog(r *reader) {
	r.startWithBacklog()
	contains(r.t, r.run("rheo give-up"), "gave up 2 events")
	contains(r.t, r.rheo("give-up", "orders", "billing", "--key", acme), "leaves 200 matching events", "rheo group pause")
	r.fixHandler()
	r.restart()
}

func purgeKeyByPause(r *reader) {
	r.startWithBacklog()
	r.run("rheo group pause")
	r.fixHandler()
	r.restart()
	r.await("give-up leaves nothing", func() bool { return !strings.Contains(r.run("rheo give-up"), "leave") })
	r.run("rheo group resume")
	r.checkPurged()
	r.awaitDeadLetters(202)
	r.fail("real", rheo.Reject(errCardService))
	r.add("real", 1, acme, placed)
	r.awaitDeadLetters(203)
	r.run("rheo discard")
	r.awaitDeadLetters(3) // two of the purged events had failed, too
	if n := r.countForAudit(); n != 202 {
		r.t.Errorf("the other group gets %d of the 202 events", n)
	}
}

func purgeTypeByFilter(r *reader) {
	release := r.startWithBacklog()
	r.run("rheo group set orders billing --where 'type")
	contains(r.t, r.run("rheo give-up"), "gave up 2 events")
	release() // a process that is already running must skip the events, too
	r.run("rheo wait")
	if output := r.run("rheo group info"); strings.Contains(output, "200 not reached") {
		r.t.Errorf("the group has not passed the backlog:\n%s", output)
	}
	r.run("rheo group set orders billing --where 'sequence")
	r.checkPurged()
	if n := r.countForAudit(); n != 202 {
		r.t.Errorf("the other group gets %d of the 202 events", n)
	}
	r.rheo("replay", "orders", "billing", "--skipped") // the page says that this undoes the purge
	r.awaitHandled("bad-new-1", "bad-new-200")
}

func purgeTypeOfFilteredGroup(r *reader) {
	r.config = rheo.GroupConfig{Filter: rheo.Filter{Types: []string{placed, reminder}}, Revision: 1}
	r.startWithBacklog()
	followFilter(r.shop, r.run("rheo give-up"))
	r.checkPurged()
	if filter := r.info().Config.Filter; string(rheo.JSON(filter)) != string(rheo.JSON(r.config.Filter)) {
		r.t.Errorf("the filter has become %+v", filter)
	}
}

func purgeKeyByErasure(r *reader) {
	_, err := r.orders.Append(r.t.Context(), rheo.Event{ID: "old", Key: acme, Type: placed, Timestamp: time.Now().Add(-day)})
	must(r.t, err)
	r.startWithBacklog()
	r.schedule("bad-tomorrow", acme, reminder)
	contains(r.t, r.run("rheo erase orders --key"), "202 events and 1 scheduled event")
	r.fixHandler()
	r.add("bad-new", 1, acme, reminder) // its ID is taken
	r.checkPurged()
	contains(r.t, r.rheo("query", "orders", "--key", acme), "old")
	if n := r.countForAudit(); n != 0 {
		r.t.Errorf("the other group gets %d erased events", n)
	}
}

func cancelScheduled(r *reader) {
	r.start()
	r.awaitHandled(r.add("sent", 1, acme, reminder)...)
	r.schedule("bad-tomorrow", acme, reminder)
	r.schedule("good-type", acme, placed)
	r.schedule("good-key", "other", reminder)
	dated := rheo.Event{ID: "bad-dated", Key: acme, Type: reminder, Timestamp: time.Now().Add(-day)}
	_, err := r.orders.Schedule(r.t.Context(), rheo.ScheduledEvent{Event: dated, At: time.Now().Add(day)})
	must(r.t, err)

	contains(r.t, r.run("rheo erase"), "erased 1 event")
	contains(r.t, r.run("rheo scheduled"), dated.ID)
	contains(r.t, r.rheo("give-up", "orders", "billing", "--key", acme), "rheo cancel")
	r.values["NAME"] = dated.ID
	r.run("rheo cancel")
	contains(r.t, r.run("rheo scheduled"), "no scheduled events")
	contains(r.t, r.rheo("scheduled", "orders"), "good-type", "good-key")
	contains(r.t, r.rheo("query", "orders", "--type", reminder), "sent-1")
}

func findStreamWithoutLimit(r *reader) {
	r.start()
	r.awaitFlow()
	contains(r.t, r.run("rheo doctor"), "and no limit, so it grows forever")
	r.rheo("stream", "set", "orders", "--max-events", "5")
	r.rheo("group", "create", "orders", "forgotten")
	r.add("unread", 50, acme, placed)
	contains(r.t, r.run("rheo doctor"), "because the group forgotten is behind")
}

func askForVerdict(r *reader) {
	r.start()
	r.awaitFlow()
	contains(r.t, r.run("rheo group info"), "No work is overdue")
}

func listProcesses(r *reader) {
	first := r.start()
	second := r.start()
	r.await("both processes are listed", func() bool {
		output := r.run("rheo group info")
		return strings.Contains(output, first) && strings.Contains(output, second)
	})
	r.stops[first]()
	r.await("the stopped process is gone", func() bool { return !strings.Contains(r.run("rheo group info"), first) })
}

func answerTicketAboutJob(r *reader) {
	r.start()
	q := (&shellOf{t: r.t, store: r.url}).openQueue("exports")
	id := q.insert(acme, exportArgs{Failures: 2, Result: []byte("orders.csv")})
	q.insert("other", exportArgs{Reject: "no such customer"})
	q.work()
	r.values["ID"] = id
	contains(r.t, r.run("rheo jobs exports"), id, "succeeded")
	contains(r.t, r.run("rheo jobs show"), "trouble number 1", "trouble number 2", "orders.csv")
	r.run("rheo jobs retry ID")
	q.expectRuns(acme, acme, acme)
	contains(r.t, r.run("rheo jobs retry exports"), "1 failed")
	q.expectRuns("other")

	unwanted := []string{q.insert(acme, exportArgs{}), q.appendJob("e-1", acme)}
	contains(r.t, r.run("rheo jobs cancel"), "2 queued")
	q.expectRuns()
	q.expectStatus(jobs.Cancelled, unwanted...)
	contains(r.t, r.run("rheo jobs periodic"), "no periodic jobs")
}
