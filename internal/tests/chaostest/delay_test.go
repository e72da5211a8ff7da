package chaostest_test

import (
	"context"
	"net"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/testservers"
)

var loopbackAddress = regexp.MustCompile(`127\.0\.0\.1:\d+`)

// startDelay starts a proxy with the delay of the flag, and returns its address.
func startDelay(t *testing.T, server string) string {
	t.Helper()
	proxy := testservers.NewProxy(t, server)
	proxy.SetDelay(*delayFlag)
	return proxy.Address()
}

// behindDelay returns a place that leads to the same single server through a delay. Without the flag or a server, it returns the place.
func behindDelay(t *testing.T, place string) string {
	t.Helper()
	server := loopbackAddress.FindString(place)
	if *delayFlag == 0 || server == "" {
		return place
	}
	if strings.HasPrefix(place, "mongodb://") { // otherwise the driver would ask for the address of the primary
		place = "mongodb://" + server + "/?directConnection=true"
	}
	return strings.Replace(place, server, startDelay(t, server), 1)
}

// delayedAddresses has the address of a proxy for that of a server. It is for a driver that finds its servers by itself.
var delayedAddresses sync.Map

// delayDials leads the connections that this process makes with a delayingDialer through a delay, until the test ends.
func delayDials(t *testing.T, server string) {
	t.Helper()
	if *delayFlag == 0 {
		return
	}
	delayedAddresses.Store(server, startDelay(t, server))
	t.Cleanup(func() { delayedAddresses.Delete(server) })
}

type delayingDialer struct{}

func (delayingDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	proxy, isDelayed := delayedAddresses.Load(address)
	if isDelayed {
		address = proxy.(string)
	}
	return new(net.Dialer).DialContext(ctx, network, address)
}
