package rheohttp_test

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheohttp"
	"github.com/rheo-go/rheo/store/memstore"
)

// goneEndpoint is a group with one event for a service that answers 410 at its old URL.
type goneEndpoint struct {
	*testing.T
	group *rheo.Group
	log   strings.Builder
}

func withGoneEndpoint(t *testing.T, test func(g *goneEndpoint)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		stream := must(rheo.New(memstore.New(nil), &rheo.Options{Logger: quiet}).EnsureStream(t.Context(), "webhooks", nil))
		must(stream.Append(t.Context(), rheo.Event{Key: "ann"}))
		test(&goneEndpoint{T: t, group: must(stream.EnsureGroup(t.Context(), "sender", &rheo.GroupConfig{Ordering: rheo.OrderingNone}))})
	})
}

func (g *goneEndpoint) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.HasSuffix(r.URL.String(), "/new") {
		return newReply(http.StatusOK, ""), nil
	}
	return newReply(http.StatusGone, "86400"), nil
}

func (g *goneEndpoint) logger() *slog.Logger { return slog.New(slog.NewTextHandler(&g.log, nil)) }

// check runs a consumer for some time, and then expects so many unfinished events, and one line with the advice in the whole log.
func (g *goneEndpoint) check(send rheo.Handler, limit time.Duration, unfinished int64, advice string) {
	g.Helper()
	ctx, cancel := context.WithTimeout(g.Context(), limit)
	defer cancel()
	if err := rheo.NewConsumer(g.group, send, nil).Run(ctx); err != nil {
		g.Error(err)
	}
	info := must(g.group.Info(g.Context()))
	if info.Unfinished != unfinished || info.DeadLetters > 0 || strings.Count(g.log.String(), advice) != 1 {
		g.Errorf("%d events are unfinished, want %d. There are %d dead letters, and the log has:\n%s", info.Unfinished, unfinished, info.DeadLetters, &g.log)
	}
}

func TestAdviceForTheOnlyEndpoint(t *testing.T) {
	t.Parallel()
	const advice = "change its URL, and end the wait with rheo group resume"
	withGoneEndpoint(t, func(g *goneEndpoint) {
		options := &rheohttp.WebhookOptions{Client: &http.Client{Transport: g}, Logger: g.logger()}
		g.check(must(rheohttp.NewWebhook(address, secret, options)), time.Minute, 1, advice)
		if err := g.group.Resume(g.Context()); err != nil {
			g.Fatal(err)
		}
		g.check(must(rheohttp.NewWebhook(address+"/new", secret, options)), time.Minute, 0, advice)
	})
}

func TestAdviceForTheEndpointOfAKey(t *testing.T) {
	t.Parallel()
	const advice = "change its URL or disable it, and they resume within 10 minutes"
	for _, err := range []error{nil, rheohttp.ErrDisabled} {
		withGoneEndpoint(t, func(g *goneEndpoint) {
			options := &rheohttp.WebhooksOptions{Transport: func(*http.Transport) http.RoundTripper { return g }, Logger: g.logger()}
			sendTo := func(url string, err error) rheo.Handler {
				return must(rheohttp.NewWebhooks(func(context.Context, string) (rheohttp.Endpoint, error) {
					return rheohttp.Endpoint{URL: url, Secrets: []string{secret}}, err
				}, options))
			}
			g.check(sendTo(address, nil), time.Minute, 1, advice)
			g.check(sendTo(address+"/new", err), 10*time.Minute, 0, advice)
		})
	}
}
