package rheo_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
)

func TestRunAllShutsDownGracefully(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]error{"cancelled": nil, "a group is deleted": rheo.ErrNotFound} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := &rollout{t: t, store: memstore.New(nil)}
				billing := r.ensure(rheo.GroupConfig{}, rheo.Options{})
				orders := rheo.New(r.store, nil).Stream("orders")
				mail, err := orders.EnsureGroup(t.Context(), "mail", nil)
				r.must(mail, err)
				r.must(orders.Append(t.Context(), attended.New("alice", 1)))
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				bill := func(ctx context.Context, _ *rheo.Delivery) error {
					if want == nil {
						cancel()
					} else if err := mail.Delete(ctx); err != nil {
						t.Error(err)
					}
					time.Sleep(15 * time.Second)
					return ctx.Err()
				}

				err = rheo.RunAll(ctx, rheo.NewConsumer(billing, bill, nil), rheo.NewConsumer(mail, rheo.HandleJSON(ignoreNumber), nil))
				if !errors.Is(err, want) {
					t.Fatalf("RunAll returned %v, want %v", err, want)
				}
				if err != nil && (!strings.Contains(err.Error(), `"mail"`) || strings.Contains(err.Error(), "billing")) {
					t.Errorf("the error should name only the group that failed: %v", err)
				}
				info, err := billing.Info(t.Context())
				r.must(info, err)
				if info.Unfinished != 0 {
					t.Error("RunAll did not let the running handler finish its event")
				}
			})
		})
	}
}

func TestRunAllWithoutConsumers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		if err := rheo.RunAll(t.Context(), nil); !errors.Is(err, rheo.ErrInvalid) {
			t.Errorf("with a nil consumer, RunAll returned %v, want ErrInvalid", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if err := rheo.RunAll(ctx); err != nil || ctx.Err() == nil {
			t.Errorf("RunAll returned %v when the context's error was %v, want nil after it is cancelled", err, ctx.Err())
		}
	})
}
