package rheohttp_test

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheohttp"
	"github.com/rheo-go/rheo/rheotest"
)

// The headers of requests, one in a line.
const (
	binary     = "Ce-Specversion: 1.0\nCe-Source: /shop\nCe-Type: order.placed\n"
	withID     = binary + "Ce-Id: 1\n"
	structured = "Content-Type: Application/CloudEvents+JSON; charset=utf-8"
	envelope   = `{"specversion":"1.0","source":"/shop","type":"order.placed","id":"1"`
)

func post(ctx context.Context, stream *rheo.Stream, headers, body string) *httptest.ResponseRecorder {
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/", strings.NewReader(body))
	for line := range strings.Lines(headers) {
		name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
		r.Header.Add(name, value)
	}
	w := httptest.NewRecorder()
	rheohttp.NewCloudEventsHandler(stream, &rheohttp.CloudEventsOptions{Logger: slog.New(slog.DiscardHandler)}).ServeHTTP(w, r)
	return w
}

func TestCloudEventsAreStoredOnce(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ headers, body, want string }{ // key, payload and encoding
		{withID, "", "|null|"},
		{withID, `{"a":1}`, `|{"a":1}|`},
		{withID + "Content-Type: application/vnd.shop+json", `[1]`, "|[1]|"},
		{withID + "Content-Type: text/plain", "12", `|"12"|`},
		{withID + "Content-Type: text/plain; charset=latin1", "\xe4", `|"5A=="|base64`},
		{withID + "Content-Type: application/protobuf", "abc", `|"YWJj"|base64`},
		{withID + "Ce-Subject: Euro %e2%82%AC+1%0D%0AX: y", "", "Euro €+1\r\nX: y|null|"},
		{withID + "Ce-Subject: a\nCe-Partitionkey: 100%", "", "100%|null|"},
		{withID + `Ce-Subject: " say \"hi\""`, "", ` say "hi"|null|`},
		{structured, envelope + `,"data":{"a":12345678901234567890},"subject":null}`, `|{"a":12345678901234567890}|`},
		{structured, envelope + `,"partitionkey":7,"data_base64":"AP8="}`, `7|"AP8="|base64`},
		{structured, envelope + `,"datacontenttype":"application/json","data_base64":"e30="}`, `|{}|`},
	} {
		stream := rheotest.New(t, "orders").Stream("orders")
		for range 2 {
			if w := post(t.Context(), stream, tt.headers, tt.body); w.Code != http.StatusNoContent {
				t.Fatalf("%q %q: status %d: %s", tt.headers, tt.body, w.Code, w.Body)
			}
		}
		events := rheotest.Events(t, stream, rheo.Filter{})
		e := events[0]
		if got := e.Key + "|" + string(e.Payload) + "|" + e.Metadata[rheohttp.MetadataEncoding]; got != tt.want || len(events) != 1 || e.ID != "/shop#1" {
			t.Errorf("%q %q: %d events, %s %q", tt.headers, tt.body, len(events), e.ID, got)
		}
	}
}

func TestSourcesHaveTheirOwnIDs(t *testing.T) {
	t.Parallel()
	stream := rheotest.New(t, "orders").Stream("orders")
	long := strings.Repeat("x", 300)
	pairs := [][2]string{{"a", "1"}, {"b", "1"}, {"a#b", "1"}, {"a", "b#1"}, {long, "1"}, {long, "2"}, {"a", "%0A"}}
	for _, pair := range append(pairs, pairs...) {
		post(t.Context(), stream, "Ce-Specversion: 1.0\nCe-Type: t\nCe-Source: "+pair[0]+"\nCe-Id: "+pair[1], "")
	}
	if events := rheotest.Events(t, stream, rheo.Filter{}); len(events) != len(pairs) {
		t.Errorf("%d events of %d", len(events), len(pairs))
	}
}

func TestBadCloudEvents(t *testing.T) {
	t.Parallel()
	client := rheotest.New(t, "orders")
	stream := client.Stream("orders")
	post(t.Context(), stream, binary+"Ce-Id: first", "1")
	for _, tt := range []struct {
		headers, body string
		status        int
		cause         string
	}{
		{"Content-Type: application/json", envelope + "}", 400, "this is not a CloudEvent"},
		{binary, "", 400, "id is missing"},
		{strings.Replace(withID, "1.0", "0.3", 1), "", 400, "specversion"},
		{withID + "Ce-Id: 2", "", 400, "ce-id must be sent once"},
		{withID + "Ce-Time: yesterday", "", 400, "time is"},
		{withID + "Ce-Subject: %C0%A0", "", 400, "UTF-8"},
		{withID + "Ce-Subject: %00", "", 400, "NUL"},
		{withID + "Ce-Subject: " + strings.Repeat("x", 2000), "", 400, "the limit is 1024"},
		{withID + "Ce-My-Name: x", "", 400, "letters and digits"},
		{withID + "Content-Type: application/json", "{", 400, "must be JSON"},
		{withID + "Content-Type: text/plain", strings.Repeat("x", 1<<20), 400, "the limit is 1048576"},
		{withID, strings.Repeat("x", 2<<20+1), 413, "the limit is 2097152"},
		{withID + "Content-Encoding: gzip", "", 415, "uncompressed"},
		{"Content-Type: application/cloudevents-batch+json", "[]", 415, "send one event"},
		{structured, "[" + envelope + "}]", 400, "one JSON object"},
		{structured, "null", 400, "specversion is missing"},
		{structured, envelope + "}" + envelope + "}", 400, "must be JSON"},
		{structured, envelope + ",\"subject\":\"\xff\"}", 400, "must be JSON"},
		{structured, envelope + `,"subject":{}}`, 400, `"subject" must be a string`},
		{structured, envelope + `,"data":1,"data_base64":"AA=="}`, 400, "data_base64"},
		{structured, envelope + `,"data_base64":"%"}`, 400, "data_base64"},
		{binary + "Ce-Id: first", "2", 409, "different content"},
	} {
		if w := post(t.Context(), stream, tt.headers, tt.body); w.Code != tt.status || !strings.Contains(w.Body.String(), tt.cause) {
			t.Errorf("%.200q %.200q: status %d: %s", tt.headers, tt.body, w.Code, w.Body)
		}
	}
	if events := rheotest.Events(t, stream, rheo.Filter{}); len(events) != 1 {
		t.Errorf("%d events", len(events))
	}
	if w := post(t.Context(), client.Stream("missing"), withID, ""); w.Code != http.StatusServiceUnavailable {
		t.Errorf("without a stream: status %d", w.Code)
	}
}

// FuzzCloudEvents checks that a request stores one event, or gets a 4xx status and stores none.
func FuzzCloudEvents(f *testing.F) {
	f.Add(withID+`Ce-Subject: "%41\""`+"\nContent-Type: text/plain; charset=utf-8", "text")
	f.Add(structured, envelope+`,"time":"2026-01-01T00:00:00Z","data_base64":"e30="}`)
	f.Fuzz(func(t *testing.T, headers, body string) {
		stream := rheotest.New(t, "orders").Stream("orders")
		status := post(t.Context(), stream, headers, body).Code
		if n := len(rheotest.Events(t, stream, rheo.Filter{})); (n != 1 || status != http.StatusNoContent) && (n != 0 || status/100 != 4) {
			t.Errorf("status %d, %d events", status, n)
		}
	})
}

// A 4xx status would make senders drop their events.
func TestNegativeMaxBytesIsTheServersFault(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	options := &rheohttp.CloudEventsOptions{MaxBytes: -1, Logger: slog.New(slog.NewTextHandler(&log, nil))}
	request := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", strings.NewReader(envelope+"}"))
	reply := httptest.NewRecorder()
	rheohttp.NewCloudEventsHandler(nil, options).ServeHTTP(reply, request)
	if reply.Code != http.StatusServiceUnavailable || !strings.Contains(log.String(), "MaxBytes is -1") {
		t.Errorf("status %d and log %q, want 503 and the name of the option", reply.Code, log.String())
	}
}
