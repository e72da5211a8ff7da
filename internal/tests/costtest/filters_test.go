package costtest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/redisstore"
)

// The groups of one client share a read of the new events, and each of them skips the documents in its own fetches.
func TestFilteredGroupsDownloadNoOtherPayloads(t *testing.T) {
	tier.Ordinary(t)
	const documents, documentBytes = 20, 200 << 10
	onServers(t, []string{"postgresql", "mysql", "redis", "mongodb"}, func(t *testing.T, d database, stream *rheo.Stream) {
		t.Helper()
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		if strings.HasPrefix(d.url, "redis:") { // the XREAD that waits for other processes' events returns their payloads
			client := redis.NewClient(&redis.Options{Addr: d.proxy.Address(), ReadTimeout: time.Minute})
			closeAtEnd(t, client)
			s := redisstore.New(client, &redisstore.Options{WithoutBlockingReads: true})
			closeAtEnd(t, s)
			stream = rheo.New(s, nil).Stream(stream.Name())
		}
		document := rheo.Event{Type: "uploaded", Payload: rheo.JSON(strings.Repeat("a", documentBytes))}
		check(t, errorOf(stream.AppendTo(ctx, 1, rheo.Event{}))) // loads scripts and prepares statements
		beforeUpload := d.proxy.Bytes()
		check(t, errorOf(stream.AppendTo(ctx, 1, document)))
		uploadBytes := d.proxy.Bytes() - beforeUpload // the proxy counts both directions
		filters := []rheo.Filter{
			{Types: []string{"signed"}},
			{Types: []string{"signed", "revoked"}},
			{Types: []string{"revoked"}, Where: []rheo.Condition{{Field: "payload.reason", Op: "exists"}}},
		}
		var groups []*rheo.Group
		var consumers []*rheo.Consumer
		for i, filter := range filters {
			group, err := stream.EnsureGroup(ctx, fmt.Sprint("group-", i), &rheo.GroupConfig{Filter: filter})
			check(t, err)
			groups = append(groups, group)
			consumers = append(consumers, rheo.NewConsumer(group, func(context.Context, *rheo.Delivery) error { return nil }, nil))
		}
		ended := make(chan error)
		go func() { ended <- rheo.RunAll(ctx, consumers...) }()
		defer func() {
			stop()
			check(t, <-ended)
		}()
		signAndWait := func() {
			signed, err := stream.AppendTo(ctx, 0, rheo.Event{Type: "signed"})
			check(t, err)
			for _, group := range groups[:2] {
				check(t, group.Wait(ctx, signed...))
			}
		}
		for range 2 { // the groups learn that they skip most events, and start the shared read
			check(t, errorOf(stream.AppendTo(ctx, 0, slices.Repeat([]rheo.Event{{Type: "uploaded"}}, 12)...)))
			signAndWait()
			// This event stays apart from the documents, because the shared read downloads a whole page to test its payload.
			check(t, errorOf(stream.AppendTo(ctx, 1, rheo.Event{Type: "revoked", Payload: []byte(`{"reason":1}`)})))
			check(t, groups[2].WaitFor(ctx, rheo.End))
		}

		before := d.proxy.Bytes()
		for range 2 {
			for range documents / 2 {
				check(t, errorOf(stream.AppendTo(ctx, 0, document)))
			}
			signAndWait()
		}
		received := d.proxy.Bytes() - before - documents*uploadBytes
		t.Logf("received %d KiB", received>>10)
		if received > documents*documentBytes/4 {
			t.Errorf("the client has received %d KiB while %d KiB of unwanted payloads were appended", received>>10, documents*documentBytes>>10)
		}
	})
}
