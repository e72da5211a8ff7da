package guides

import (
	"context"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
)

type Reminder struct {
	To string `json:"to"`
}

var (
	ReminderDue       = rheo.NewType[Reminder]("reminder.due")
	ReminderRequested = rheo.NewType[Reminder]("reminder.requested", rheo.Upgrade(ReminderDue, keepReminder))
)

func keepReminder(r Reminder) (Reminder, error) { return r, nil }

func TestRenamedTypeKeepsItsEvents(t *testing.T) {
	users := rheotest.New(t, "users").Stream("users")
	_, err := users.Append(t.Context(), ReminderDue.New("", Reminder{To: "alice"}), ReminderRequested.New("", Reminder{To: "bob"}))
	must(t, err)
	var reminded []string
	remind := ReminderRequested.Handle(func(_ context.Context, _ *rheo.Delivery, r Reminder) error {
		reminded = append(reminded, r.To)
		return nil
	})
	mails, err := users.EnsureGroup(t.Context(), "mails", &rheo.GroupConfig{Filter: rheo.FilterFor(remind), Revision: 1})
	must(t, err)

	rheotest.Consume(t, mails, rheo.Route(remind))

	expect(t, reminded, "[alice bob]")
}
