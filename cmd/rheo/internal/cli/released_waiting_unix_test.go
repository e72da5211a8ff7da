//go:build unix

package cli

import (
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// The stream "mails" has one partition, in which so many events wait that a store keeps them in rows. The events 1 to 70 each have their
// own key, and fail. The events 71 to 90 have the key of event 1. Event 91 has a new key.
const (
	lastFailedMail = 70
	lastMailOfKey1 = 90
	lastMail       = 91
)

const remindersFile = "reminders.ndjson.gz"

func releasedMail(n, key int) rheo.Event {
	return rheo.Event{ID: fmt.Sprint("m-", n), Key: fmt.Sprint("k-", key)}
}

// mailDeliveries returns what drain returns for the mails from first to last.
func mailDeliveries(first, last, attempt int) []string {
	var deliveries []string
	for n := first; n <= last; n++ {
		deliveries = append(deliveries, fmt.Sprint("m-", n, "/", attempt))
	}
	return deliveries
}

// writeWaiting leaves the failed mails waiting in two groups. In the group "by-key", the later mails of key 1 wait behind the first.
func (s releasedStore) writeWaiting(client *rheo.Client) {
	t, ctx := s.T, s.Context()
	mails := value(client.EnsureStream(ctx, "mails", &rheo.StreamConfig{Partitions: 1}))(t)
	value(mails.EnsureGroup(ctx, "any-order", &rheo.GroupConfig{Ordering: rheo.OrderingNone}))(t)
	value(mails.EnsureGroup(ctx, "by-key", &rheo.GroupConfig{Ordering: rheo.OrderingKey}))(t)
	var events []rheo.Event
	for n := 1; n <= lastFailedMail; n++ {
		events = append(events, releasedMail(n, n))
	}
	value(mails.Append(ctx, events...))(t)
	for _, group := range []string{"any-order", "by-key"} {
		for _, d := range s.fetch("mails", group, lastFailedMail, time.Hour) {
			s.settle(s.store, "mails", group, d.Lease, store.Retry, "mailbox full")
		}
	}

	events = nil
	for n := lastFailedMail + 1; n <= lastMailOfKey1; n++ {
		events = append(events, releasedMail(n, 1))
	}
	events = append(events, releasedMail(lastMail, lastMail))
	value(mails.Append(ctx, events...))(t)
	// These fetches move the waiting events to rows.
	expect(t, "deliveries in any order", s.drain("mails", "any-order"), mailDeliveries(lastFailedMail+1, lastMail, 1)...)
	expect(t, "deliveries by key", s.drain("mails", "by-key"), mailDeliveries(lastMail, lastMail, 1)...)
}

func (s releasedStore) checkWaiting(client *rheo.Client) {
	t, ctx := s.T, s.Context()
	mails := client.Stream("mails")
	s.checkFailedMails(mails.Group("any-order"), lastFailedMail)
	s.checkFailedMails(mails.Group("by-key"), lastMailOfKey1)

	value(mails.Append(ctx, releasedMail(lastMail+1, 1)))(t)
	newMail := mailDeliveries(lastMail+1, lastMail+1, 1)
	failed := mailDeliveries(1, lastFailedMail, 2)
	expect(t, "mails in any order", sortAll(s.finishMails(mails.Group("any-order"))), sortAll(failed, newMail)...)

	ofKey1 := slices.Concat(failed[:1], mailDeliveries(lastFailedMail+1, lastMailOfKey1, 1), newMail)
	got := s.finishMails(mails.Group("by-key"))
	expect(t, "mails by key", sortAll(got), sortAll(failed[1:], ofKey1)...)
	got = slices.DeleteFunc(got, func(delivery string) bool { return !slices.Contains(ofKey1, delivery) })
	expect(t, "the order of key 1", got, ofKey1...)
}

func (s releasedStore) checkFailedMails(group *rheo.Group, unfinished int64) {
	t, ctx := s.T, s.Context()
	if info := value(group.Info(ctx))(t); info.Unfinished != unfinished {
		t.Errorf("%s has %d unfinished events, want %d", group.Name(), info.Unfinished, unfinished)
	}
	var failed []string
	for _, e := range value(rheo.Collect(group.Pending(ctx)))(t) {
		if e.LastError == "mailbox full" && !e.Until.IsZero() {
			failed = append(failed, fmt.Sprint(e.ID, "/", e.Attempts))
		}
	}
	expect(t, "the failed mails of "+group.Name(), failed, mailDeliveries(1, lastFailedMail, 1)...)
}

// finishMails acknowledges what is due, so that a new event has the chance to overtake, and then the events that wait.
func (s releasedStore) finishMails(group *rheo.Group) []string {
	t, ctx := s.T, s.Context()
	got := s.drain("mails", group.Name())
	value(group.RetryNow(ctx))(t)
	got = append(got, s.drain("mails", group.Name())...)
	if info := value(group.Info(ctx))(t); info.Unfinished != 0 || info.Missed != 0 {
		t.Errorf("%s: %+v", group.Name(), info)
	}
	return got
}

func sortAll(lists ...[]string) []string {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return all
}

// releasedReminders returns two events that are due, and two that are due at the given time. The second has the form that Repeat writes.
func releasedReminders(later time.Time) []rheo.ScheduledEvent {
	due := time.Date(2026, 3, 14, 9, 30, 0, 123456000, time.UTC)
	midnight := time.Date(2026, 3, 15, 0, 0, 0, 0, time.UTC)
	return []rheo.ScheduledEvent{
		{Name: "reminder", At: due, Event: rheo.Event{
			ID: "r-1", Key: "zoë", Type: "cart.left", Metadata: map[string]string{"tenant": "a"}, Payload: rheo.JSON([]int{1}),
		}},
		{Name: "report", At: midnight, Event: rheo.Event{ID: "report/2026-03-15T00:00:00Z", Timestamp: midnight, Payload: rheo.JSON(2)}},
		{Name: "reminder", At: later, Event: rheo.Event{ID: "r-3", Key: "bob", Payload: rheo.JSON(3)}},
		{Name: "reminder", At: later.Add(time.Second), Event: rheo.Event{ID: "r-4", Key: "carol", Payload: rheo.JSON(4)}},
	}
}

// writeScheduled leaves the scheduled events and the erased event r-0 in the stream "reminders", and in its export.
func (s releasedStore) writeScheduled(client *rheo.Client, later time.Time, url, dir string) {
	t, ctx := s.T, s.Context()
	reminders := value(client.EnsureStream(ctx, "reminders", &rheo.StreamConfig{Partitions: 2}))(t)
	value(reminders.Append(ctx, rheo.Event{ID: "r-0", Key: "dan"}))(t)
	value(reminders.Erase(ctx, rheo.Filter{Keys: []string{"dan"}}))(t)
	value(reminders.Schedule(ctx, releasedReminders(later)...))(t)
	if url != "" {
		(&shellOf{t: t, store: url}).ok("export", "reminders", filepath.Join(dir, remindersFile))
	}
}

func (s releasedStore) checkScheduled(client *rheo.Client, later time.Time, url, dir string) {
	s.checkReminders(client.Stream("reminders"), later)
	if url != "" {
		imported := value(client.EnsureStream(s.Context(), "imported-reminders", &rheo.StreamConfig{Partitions: 2}))(s.T)
		(&shellOf{t: s.T, store: url}).ok("import", imported.Name(), filepath.Join(dir, remindersFile))
		s.checkReminders(imported, later)
	}
}

func (s releasedStore) checkReminders(reminders *rheo.Stream, later time.Time) {
	t, ctx := s.T, s.Context()
	got := value(rheo.Collect(reminders.Scheduled(ctx, rheo.Filter{})))(t)
	expect(t, "scheduled events of "+reminders.Name(), describeReminders(got), describeReminders(releasedReminders(later))...)

	if !value(reminders.Cancel(ctx, "bob", "reminder"))(t) {
		t.Errorf("%s: the reminder of bob was not cancelled", reminders.Name())
	}
	value(reminders.Schedule(ctx, rheo.ScheduledEvent{Name: "reminder", At: time.Unix(1, 0), Event: rheo.Event{ID: "r-5", Key: "carol"}}))(t)
	value(reminders.AppendDue(ctx))(t)
	value(reminders.Append(ctx, rheo.Event{ID: "r-0", Key: "dan"}))(t) // an erased event does not come back
	var logged []string
	for _, e := range value(rheo.Collect(reminders.Query(ctx, rheo.Filter{}, nil)))(t) {
		logged = append(logged, e.ID)
	}
	expect(t, "the log of "+reminders.Name(), sortAll(logged), "r-1", "r-5", "report/2026-03-15T00:00:00Z")
	if info := value(reminders.ScheduleInfo(ctx))(t); info.Waiting != 0 {
		t.Errorf("%s: %+v", reminders.Name(), info)
	}
}

func describeReminders(events []rheo.ScheduledEvent) []string {
	var texts []string
	for _, e := range events {
		texts = append(texts, fmt.Sprintln(e.Name, e.At.UTC(), e.ID, e.Key, e.Type, e.Timestamp.UTC(), e.Metadata, string(e.Payload)))
	}
	return texts
}
