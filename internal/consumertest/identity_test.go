package consumertest

import (
	"errors"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
)

func TestPositionThatDoesNotFit(t *testing.T) {
	t.Parallel()
	withConfig(t, 2, rheo.GroupConfig{}, func(b *testbed) {
		b.appendTo(1, "a", "b")
		for _, test := range []struct {
			at      rheo.Position
			want    error
			message string
		}{
			{"0.3", rheo.ErrInvalid, "the last sequence of partition 1 is 2"},
			{"1.2@" + b.streamID(), rheo.ErrInvalid, "the last sequence of partition 0 is 0"},
			{"0.1@", rheo.ErrInvalid, "not valid"},
			{"0.1@other", rheo.ErrNotFound, "another stream"},
		} {
			_, errStart := b.direct.Stream().EnsureGroup(b.t.Context(), "new", &rheo.GroupConfig{Start: test.at})
			for call, err := range map[string]error{
				"Start": errStart, "Seek": b.direct.Seek(b.t.Context(), test.at), "Tail": b.tail(b.t.Context(), rheo.Filter{}, &test.at).endedWith(),
			} {
				if !errors.Is(err, test.want) || !strings.Contains(err.Error(), test.message) {
					b.t.Errorf("%s at %s: %v", call, test.at, err)
				}
			}
		}
		b.seek("0.2@" + b.streamID())
		b.expectLag(0)
	})
}
