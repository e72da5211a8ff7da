package storeparts

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestFailureLogWarnsOfALastingFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var text strings.Builder
		log := NewListenerLog(slog.New(slog.NewTextHandler(&text, nil)))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for range 10 {
			_ = log.Note(ctx, errors.New("a restart"))
			log.NoteSuccess(ctx)
		}
		repaired := time.Now().Add(15 * time.Minute)
		log.Reconnect(ctx, func(ctx context.Context) error {
			if time.Now().Before(repaired) {
				return errors.New("wrong password")
			}
			log.NoteSuccess(ctx)
			cancel()
			return ctx.Err()
		})
		got := text.String()
		if strings.Count(got, "\n") != 3 || strings.Count(got, "wrong password") != 2 || !strings.Contains(got, "the listener works again") {
			t.Errorf("want two warnings and the recovery, got:\n%s", got)
		}
	})
}
