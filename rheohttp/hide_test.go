package rheohttp_test

import (
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheohttp"
)

func TestURLStaysOutOfErrors(t *testing.T) {
	t.Parallel()
	const uri = "/hooks/T0/pathToken0123456789/caf%C3%A9s?sig=query%2BToken%2F987&mode=x7"
	private := []string{"hooks", "t0", "pathto", "456789", "café", "query", "token", "987", "x7", "hunter2"}
	decoded, _ := url.PathUnescape(uri)
	errCause := errors.New("cause")
	for _, echo := range []string{
		uri, decoded, strings.ToUpper(uri), html.EscapeString(uri), strings.ReplaceAll(uri, "/", `\/`), uri[:20] + "...",
		url.QueryEscape("/hooks/pathToken0123456789"), strings.Repeat(".", 170) + uri, "ann:hunter2",
	} {
		for name, answer := range map[string]transport{
			"reply": func(*http.Request) (*http.Response, error) {
				return &http.Response{StatusCode: http.StatusBadRequest, Body: io.NopCloser(strings.NewReader("no street in " + echo))}, nil
			},
			"transport": func(*http.Request) (*http.Response, error) {
				return nil, fmt.Errorf("no street in %s: %w", echo, errCause)
			},
		} {
			handler, err := rheohttp.NewWebhook("http://ann:hunter2@localhost"+uri, secret, &rheohttp.WebhookOptions{Client: &http.Client{Transport: answer}})
			if err != nil {
				t.Fatal(err)
			}
			err = handler(t.Context(), &rheo.Delivery{})
			text := strings.ToLower(err.Error())
			for _, part := range private {
				if strings.Contains(text, part) {
					t.Errorf("the error of the %s has %q: %v", name, part, err)
				}
			}
			if !strings.Contains(text, "no street in") || name == "transport" && !errors.Is(err, errCause) {
				t.Errorf("the error of the %s has lost its cause: %v", name, err)
			}
		}
	}
}
