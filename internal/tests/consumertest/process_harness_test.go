package consumertest

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
)

// process is a simulated process with a consumer for each group of the stream. When it has crashed, the store hears nothing from it.
type process struct {
	bed     *testbed
	store   *faultstore.Store
	client  *rheo.Client
	running []*running
	ended   chan struct{} // closed by crash
	once    sync.Once
}

// program starts the consumers of a process.
type program func(p *process)

func (b *testbed) newProcess(main program) *process {
	p := &process{bed: b, store: faultstore.New(b.store), ended: make(chan struct{})}
	p.client = inOwnProcess(rheo.New(b.connect(p.store), &rheo.Options{Logger: slog.New(b.logs)}))
	main(p)
	return p
}

func (p *process) consume(group string, handler rheo.Handler, options *rheo.ConsumerOptions) {
	p.running = append(p.running, p.bed.run(rheo.NewConsumer(p.client.Stream("stream").Group(group), handler, options)))
}

// crash may be called by a handler.
func (p *process) crash() {
	p.once.Do(func() {
		p.store.Inject(faultstore.Fail(rheo.ErrUnavailable))
		close(p.ended)
	})
}

func (p *process) stop() {
	for _, r := range p.running {
		r.cancel()
	}
	for _, r := range p.running {
		r.stop()
	}
}

// supervise runs the program and starts it again a second after each crash, until all groups have finished all events. It returns the
// number of crashes.
func (b *testbed) supervise(main program) (crashes int) {
	for {
		p := b.newProcess(main)
		if b.waitForEnd(p) {
			p.stop()
			return crashes
		}
		crashes++
		go p.stop()
		b.pass(time.Second)
	}
}

// waitForEnd returns false if the process has crashed.
func (b *testbed) waitForEnd(p *process) (finished bool) {
	for !finished {
		select {
		case <-p.ended:
			return false
		case <-time.After(time.Second):
		}
		groups, err := b.direct.Stream().Groups(b.t.Context())
		b.must(err)
		finished = !slices.ContainsFunc(groups, func(g rheo.GroupInfo) bool { return g.Lag > 0 })
	}
	return true
}

// crashOn returns a handler that takes some time and ends the process if the event is one of these.
func (p *process) crashOn(took time.Duration, ids ...string) rheo.Handler {
	return func(_ context.Context, d *rheo.Delivery) error {
		p.bed.pass(took)
		if slices.Contains(ids, d.ID) {
			p.crash()
		}
		return nil
	}
}
