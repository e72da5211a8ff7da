package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/cmd/rheo/internal/database"
	"github.com/rheo-go/rheo/store/filestore"
)

// withScheduled returns a shell beside a service that has scheduled these events in the stream users.
func withScheduled(t *testing.T, events ...rheo.ScheduledEvent) *shellOf {
	t.Helper()
	s := newShell(t)
	service := filestore.New(strings.TrimPrefix(s.store, "file:"), nil)
	t.Cleanup(func() { _ = service.Close() })
	users, err := rheo.New(service, nil).EnsureStream(t.Context(), "users", &rheo.StreamConfig{Partitions: 4})
	if err == nil {
		_, err = users.Schedule(t.Context(), events...)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestScheduledAndCancel(t *testing.T) {
	t.Parallel()
	at := time.Now().Add(72 * time.Hour)
	s := withScheduled(t,
		rheo.ScheduledEvent{At: at, Name: "reminder", Event: rheo.Event{Key: "alice", Type: "reminder.due", Payload: []byte(`{"n":1}`)}},
		rheo.ScheduledEvent{At: at, Event: rheo.Event{ID: "o-1", Key: "bob"}},
		rheo.ScheduledEvent{At: at, Event: rheo.Event{ID: "keyless"}})
	reminder := formatTime(at) + "  in 3 days      reminder.due      alice\n     reminder                              {\"n\":1}\n"
	contains(t, s.runInTerminal("scheduled", "users").stdout, reminder, "o-1", "keyless")
	listed := decodeEach[rheo.ScheduledEvent](t, s.ok("scheduled", "users", "--key", "bob", "--json"))
	if len(listed) != 1 || listed[0].Name != "o-1" || listed[0].At.Sub(at).Abs() > time.Microsecond {
		t.Errorf("the events of bob: %+v", listed)
	}
	fails := func(code int, want string, args ...string) {
		t.Helper()
		if r := s.run(args...); r.code != code || !strings.Contains(r.stdout+r.stderr, want) {
			t.Errorf("%q: %+v, want exit %d and %q", args, r, code, want)
		}
	}
	fails(exitFailed, "cancel users reminder --key alice", "cancel", "users", "reminder")
	fails(exitFailed, "no event reminder of key bob is scheduled", "cancel", "users", "reminder", "--key", "bob")
	fails(exitUsage, "--key has no value", "cancel", "users", "keyless", "--key", "")
	fails(exitFailed, "did you mean users", "cancel", "user", "reminder")
	fails(exitFailed, "did you mean users", "scheduled", "user", "--append-due")
	fails(exitUsage, "takes no flags that select", "scheduled", "users", "--append-due", "--key", "bob")
	fails(exitDone, "3 scheduled events not included", "stream", "info", "users")
	contains(t, s.run("stream", "delete", "users").stderr, "3 scheduled events")
	contains(t, s.ok("cancel", "users", "reminder", "--key", "alice"), "cancelled the event reminder of key alice")
	contains(t, s.ok("cancel", "users", "o-1"), "of key bob")
	contains(t, s.ok("cancel", "users", "keyless", "--json"), `"cancelled":true`)
	fails(exitFailed, `"cancelled":false`, "cancel", "users", "keyless", "--json")
	fails(exitDone, "no scheduled events", "scheduled", "users")
}

func TestDoctorFindsDueEvents(t *testing.T) {
	t.Parallel()
	s := withScheduled(t, rheo.ScheduledEvent{At: time.Now().Add(-2 * time.Hour)}, rheo.ScheduledEvent{At: time.Now().Add(time.Hour)})
	late := s.runDoctor().expect(database.Warning, "scheduled", "users has 2 scheduled events, and the first has been due for 2h")
	contains(t, late.Command, "scheduled users --append-due")
	contains(t, s.ok("scheduled", "users", "--append-due"), "appended 1 due event")
	s.runDoctor().expect(database.OK, "scheduled", "None is late")
}

func TestConsumeUntilEmptyHandlesDueEvents(t *testing.T) {
	t.Parallel()
	now := time.Now()
	s := withScheduled(t, rheo.ScheduledEvent{At: now, Event: rheo.Event{ID: "due"}}, rheo.ScheduledEvent{At: now.Add(time.Hour)})
	s.ok("group", "create", "users", "mail")
	if handled := events(t, s.ok("consume", "users", "mail", "--until-empty", "--json")); len(handled) != 1 || handled[0].ID != "due" {
		t.Errorf("handled: %+v", handled)
	}
}
