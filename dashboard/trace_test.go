package dashboard

import (
	"context"
	"net/url"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

func TestSearchAndEventShowTheTrace(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		ctx := b.Context()
		orders := must(b.client.EnsureStream(ctx, "orders", &rheo.StreamConfig{Partitions: 1}))
		payments := must(b.client.EnsureStream(ctx, "payments", &rheo.StreamConfig{Partitions: 1}))
		placed := must(orders.Append(ctx, rheo.Event{ID: "o-4711", Type: "placed", Key: "<ann>"}))[0]
		must(payments.Append(ctx, rheo.Event{ID: "p-1", Type: "charged"}.CausedBy(placed)))
		must(orders.EnsureGroup(ctx, "late", &rheo.GroupConfig{Start: rheo.End}))
		must(orders.EnsureGroup(ctx, "refunds", &rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"refunded"}}}))
		tax := must(orders.EnsureGroup(ctx, "tax", &rheo.GroupConfig{Ordering: rheo.OrderingNone}))
		b.consume(tax, rejectAll)
		must(tax.Discard(ctx, must(rheo.Collect(tax.DeadLetters(ctx, rheo.Filter{})))...))
		b.consume(must(payments.EnsureGroup(ctx, "bank", nil)), rejectAll)
		b.pass(time.Minute)
		for _, path := range []string{"find?q=o-4711", "find?q=p-1", "find?q=" + url.QueryEscape("<ann>"), "stream?stream=orders&event=0-1"} {
			b.see(path, "key &lt;ann&gt;", "charged</a>", "dead letter since",
				"before the group&#39;s start", "excluded by its filter", "handled or discarded")
		}
		b.see("find?q=%00", "No stream, group or event")
	})
}

func TestGroupListsIdleProcesses(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		group := must(must(b.client.EnsureStream(b.Context(), "orders", nil)).EnsureGroup(b.Context(), "mail", nil))
		const page = "group?stream=orders&group=mail"
		ctx, stop := context.WithCancel(b.Context())
		defer stop()
		consumer := rheo.NewConsumer(group, rejectAll, &rheo.ConsumerOptions{Concurrency: 17})
		go func() { _ = consumer.Run(ctx) }()
		b.pass(time.Minute)
		b.see(page, must(group.Info(ctx)).Processes[0].Name, ">17</td>")
		stop()
		b.pass(10 * time.Second)
		b.see(page, "No process is running this group")
	})
}
