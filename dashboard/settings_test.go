package dashboard

import (
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

func TestLastChangeIsShown(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.fill()
		orders := must(b.client.EnsureStream(b.Context(), "orders", &rheo.StreamConfig{MaxAge: 30 * 24 * time.Hour}))
		must(orders.EnsureGroup(b.Context(), "billing", &rheo.GroupConfig{MaxAttempts: 3, Revision: 2}))
		b.pass(time.Minute)
		b.see("/stream?stream=orders", "Last changed by worker-1 (", "MaxAge from none to 30d.")
		b.see("/group?stream=orders&group=billing", "The settings have revision 2.", "MaxAttempts from 25 to 3; Revision from none to 2.")
	})
}
