package dashboard

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
)

func TestWarningOfOrder(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		prices := must(b.client.EnsureStream(b.Context(), "prices", nil))
		for key := range strings.SplitSeq("aabcda", "") {
			must(prices.Append(b.Context(), rheo.Event{Key: key}))
		}
		for name, ordering := range map[string]rheo.Ordering{"index": rheo.OrderingKey, "mail": rheo.OrderingNone} {
			group := must(prices.EnsureGroup(b.Context(), name, &rheo.GroupConfig{Ordering: ordering}))
			b.consume(group, func(_ context.Context, d *rheo.Delivery) error {
				if d.Sequence == 1 || d.Sequence == 6 {
					return nil
				}
				return rheo.Reject(errors.New("no such price"))
			})
		}
		const warning = "A redrive breaks the order of group index"
		for _, page := range []string{"dead-letters?", "letters?", "confirm?action=redrive&event=0-3&"} {
			if text := b.see(page+"stream=prices&group=index", warning, "rheo group seek prices index 1<"); strings.Contains(text, "Try one first") {
				t.Errorf("%s offers a redrive that acts without a question", page)
			}
			if strings.Contains(b.see(page+"stream=prices&group=mail"), "breaks the order") {
				t.Errorf("%s warns about an unordered group", page)
			}
		}
		if strings.Contains(b.see("replay?stream=prices&group=index&key=a"), "before=") {
			t.Error("the replay of an ordered group leaves out the newest events")
		}
	})
}
