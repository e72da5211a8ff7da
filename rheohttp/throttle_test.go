package rheohttp_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheohttp"
	"github.com/rheo-go/rheo/store/memstore"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// startSender runs a consumer until the test ends.
func startSender(t *testing.T, config *rheo.GroupConfig, handler rheo.Handler, concurrency int) *rheo.Group {
	t.Helper()
	stream := must(rheo.New(memstore.New(nil), &rheo.Options{Logger: quiet}).EnsureStream(t.Context(), "webhooks", nil))
	config.Ordering = cmp.Or(config.Ordering, rheo.OrderingNone)
	group := must(stream.EnsureGroup(t.Context(), "sender", config))
	ended := make(chan error)
	go func() {
		ended <- rheo.NewConsumer(group, handler, &rheo.ConsumerOptions{Concurrency: concurrency}).Run(t.Context())
	}()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return group
}

func newReply(status int, retryAfter string) *http.Response {
	return &http.Response{StatusCode: status, Body: http.NoBody, Header: http.Header{"Retry-After": {retryAfter}}}
}

// The service refuses for 25 minutes, which is three quiet times. One attempt that counted would make a dead letter.
func TestWholeEndpointWaits(t *testing.T) {
	t.Parallel()
	for _, status := range []int{http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusGone} {
		for _, hasKeys := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				const events, concurrency = 300, 4
				back := time.Now().Add(25 * time.Minute)
				var requests atomic.Int64
				service := transport(func(*http.Request) (*http.Response, error) {
					time.Sleep(10 * time.Millisecond)
					if time.Now().After(back) {
						return newReply(http.StatusOK, ""), nil
					}
					requests.Add(1)
					return newReply(status, "600"), nil
				})
				var log strings.Builder
				options := &rheohttp.WebhookOptions{Client: &http.Client{Transport: service}, Logger: slog.New(slog.NewTextHandler(&log, nil))}
				group := startSender(t, &rheo.GroupConfig{MaxAttempts: 1}, must(rheohttp.NewWebhook(address, secret, options)), concurrency)
				batch := make([]rheo.Event, events)
				for i := 0; i < events && hasKeys; i++ {
					batch[i].Key = strconv.Itoa(i)
				}
				must(group.Stream().Append(t.Context(), batch...))
				time.Sleep(31 * time.Minute)
				synctest.Wait()
				info := must(group.Info(t.Context()))
				if n := requests.Load(); n > 3*concurrency || info.DeadLetters > 0 || info.Unfinished > 0 {
					t.Errorf("status %d, keys %v: %d refused requests, %d dead letters, %d unfinished", status, hasKeys, n, info.DeadLetters, info.Unfinished)
				}
				if n := strings.Count(log.String(), "is gone"); (int64(n) == requests.Load()) != (status == http.StatusGone) {
					t.Errorf("status %d: the log is %q", status, &log)
				}
			})
		}
	}
}

// The events have keys. A process that has not seen the reply must wait, too, until an operator ends the wait.
func TestWaitOfAnEndpointOutlastsItsProcess(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		stream := must(rheo.New(memstore.New(nil), &rheo.Options{Logger: quiet}).EnsureStream(t.Context(), "webhooks", nil))
		group := must(stream.EnsureGroup(t.Context(), "sender", &rheo.GroupConfig{Ordering: rheo.OrderingNone}))
		for i := range 100 {
			must(stream.Append(t.Context(), rheo.Event{Key: strconv.Itoa(i)}))
		}
		sendForAMinute := func(status int) (requests int) {
			service := transport(func(*http.Request) (*http.Response, error) {
				requests++
				return newReply(status, "3600"), nil
			})
			send := must(rheohttp.NewWebhook(address, secret, &rheohttp.WebhookOptions{Client: &http.Client{Transport: service}}))
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := rheo.NewConsumer(group, send, &rheo.ConsumerOptions{Concurrency: 1}).Run(ctx); err != nil {
				t.Error(err)
			}
			return requests
		}
		first := sendForAMinute(http.StatusTooManyRequests)
		second := sendForAMinute(http.StatusOK)
		if err := group.Resume(t.Context()); err != nil {
			t.Fatal(err)
		}
		resumed := sendForAMinute(http.StatusOK)
		if first != 1 || second != 0 || resumed != 100 {
			t.Errorf("the processes have sent %d, %d and %d requests, want 1, 0 and 100", first, second, resumed)
		}
	})
}

// Of 100 endpoints, 10 are down, 10 do not answer in time, and 10 answer 429. Each gets an event every second, for a minute.
func TestTroubleOfOneCustomerDelaysNoOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const endpoints, rounds = 100, 60
		var mu sync.Mutex
		var delays []time.Duration
		var throttled int
		service := func(r *http.Request) (*http.Response, error) {
			time.Sleep(20 * time.Millisecond)
			switch must(strconv.Atoi(r.URL.Path[1:])) % 10 {
			case 0:
				return nil, errors.New("connection refused")
			case 1:
				<-r.Context().Done()
				return nil, context.Cause(r.Context())
			case 2:
				mu.Lock()
				defer mu.Unlock()
				throttled++
				return newReply(http.StatusTooManyRequests, "30"), nil
			}
			var event struct{ Timestamp time.Time }
			err := json.NewDecoder(r.Body).Decode(&event)
			mu.Lock()
			defer mu.Unlock()
			delays = append(delays, time.Since(event.Timestamp))
			return newReply(http.StatusOK, ""), err
		}
		find := func(_ context.Context, key string) (rheohttp.Endpoint, error) {
			return rheohttp.Endpoint{URL: "https://example.com/" + key, Secrets: []string{secret}}, nil
		}
		config := &rheo.GroupConfig{Ordering: rheo.OrderingKey}
		group := startSender(t, config, must(rheohttp.NewWebhooks(find, answering(service))), 50)
		for range rounds {
			batch := make([]rheo.Event, endpoints)
			for i := range batch {
				batch[i].Key = fmt.Sprint(i)
			}
			must(group.Stream().Append(t.Context(), batch...))
			time.Sleep(time.Second)
		}
		mu.Lock()
		defer mu.Unlock()
		if len(delays) != 70*rounds {
			t.Fatalf("the healthy endpoints have got %d events, want %d", len(delays), 70*rounds)
		}
		slices.Sort(delays)
		if p99 := delays[len(delays)*99/100]; p99 > time.Second/4 {
			t.Errorf("99 %% of the events have arrived within %v", p99)
		}
		if throttled > 10*2 {
			t.Errorf("the endpoints that asked for 30s have got %d requests", throttled)
		}
	})
}
