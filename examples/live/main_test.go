package main

import (
	"bufio"
	"context"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/examples/internal/demotest"
)

// readPositions reads from the page's stream: first the position where it starts, and then one for each event.
func readPositions(t *testing.T, url, last string, n int) (ids []string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/events", http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	request.Close = true
	request.Header.Set("Last-Event-ID", last)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	for lines := bufio.NewScanner(response.Body); len(ids) < n; {
		if !lines.Scan() {
			t.Fatalf("the page's stream ended: %v", lines.Err())
		}
		if id, ok := strings.CutPrefix(lines.Text(), "id: "); ok {
			ids = append(ids, id)
		}
	}
	return ids
}

func TestLiveContinuesWhereItWas(t *testing.T) {
	out, stop := demotest.Start(t, run, "--store", "memory:", "--listen", "127.0.0.1:0", "--interval", "1ms")
	defer stop()
	out.Await(t, "open http", 1)
	url := regexp.MustCompile(`http://\S+`).FindString(out.String())
	readPositions(t, url, "0", 3) // a position must not be after the end
	if ids := readPositions(t, url, "2", 4); strings.Join(ids, " ") != "2 3 4 5" {
		t.Errorf("after position 2 came %q", ids)
	}
	readPositions(t, url, "", 2) // a new browser gets the next event
}
