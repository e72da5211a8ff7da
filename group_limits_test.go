package rheo_test

import (
	"errors"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
)

func TestParseRate(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]rheo.Rate{
		"10/s":    {Events: 10, Per: time.Second},
		"100/m":   {Events: 100, Per: time.Minute},
		"5000/d":  {Events: 5000, Per: 24 * time.Hour},
		"30/15m":  {Events: 30, Per: 15 * time.Minute},
		"3/10h":   {Events: 3, Per: 10 * time.Hour},
		"7/1m30s": {Events: 7, Per: 90 * time.Second},
		"1/250ms": {Events: 1, Per: 250 * time.Millisecond},
		"none":    {Events: -1},
	} {
		if got, err := rheo.ParseRate(text); err != nil || got != want || got.String() != text {
			t.Errorf("ParseRate(%q) = %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "10", "10/", "/s", "0/s", "-1/s", "1.5/s", "10/x", "10/0s", "10/-1s", "1/1us", "2000000000/s", "1/9000h"} {
		if got, err := rheo.ParseRate(text); !errors.Is(err, rheo.ErrInvalid) {
			t.Errorf("ParseRate(%q) = %v, %v", text, got, err)
		}
	}
}

func TestBadLimitsAreRefused(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	memory := memstore.New(nil)
	stream, err := rheo.New(memory, nil).EnsureStream(ctx, "s", nil)
	if err != nil {
		t.Fatal(err)
	}
	ensure := func(s *rheo.Stream, c rheo.GroupConfig) error {
		_, err := s.EnsureGroup(ctx, "g", &c)
		return err
	}
	if err := ensure(stream, rheo.GroupConfig{}); err != nil {
		t.Fatal(err)
	}
	group := stream.Group("g")
	plain := rheo.New(struct{ rheo.Store }{memory}, nil).Stream("s")
	_, limitsErr := group.Limits(ctx, 0)
	_, retryErr := group.RetryKeyNow(ctx, "")
	_, giveUpErr := group.GiveUpKey(ctx, "")
	_, plainRetryErr := plain.Group("g").RetryKeyNow(ctx, "ann")
	for name, test := range map[string]struct{ err, want error }{
		"no period":           {ensure(stream, rheo.GroupConfig{Rate: rheo.Rate{Events: 10}}), rheo.ErrInvalid},
		"no events":           {ensure(stream, rheo.GroupConfig{RatePerKey: rheo.Rate{Per: time.Second}}), rheo.ErrInvalid},
		"no key":              {group.PauseKey(ctx, "", "unpaid", time.Time{}), rheo.ErrInvalid},
		"no reason":           {group.PauseKey(ctx, "ann", "", time.Time{}), rheo.ErrInvalid},
		"no key to resume":    {group.ResumeKey(ctx, ""), rheo.ErrInvalid},
		"no key to retry":     {retryErr, rheo.ErrInvalid},
		"no key to give up":   {giveUpErr, rheo.ErrInvalid},
		"retry, other store":  {plainRetryErr, nil},
		"no keys to list":     {limitsErr, rheo.ErrInvalid},
		"no group":            {stream.Group("other").PauseKey(ctx, "ann", "unpaid", time.Time{}), rheo.ErrNotFound},
		"a rate, other store": {ensure(plain, rheo.GroupConfig{Rate: rheo.Rate{Events: 1, Per: time.Second}}), rheo.ErrUnsupported},
		"pause, other store":  {plain.Group("g").PauseKey(ctx, "ann", "unpaid", time.Time{}), rheo.ErrUnsupported},
		"resume, other store": {plain.Group("g").Resume(ctx), nil},
	} {
		if !errors.Is(test.err, test.want) {
			t.Errorf("%s: %v, want %v", name, test.err, test.want)
		}
	}
}
