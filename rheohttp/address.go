package rheohttp

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"syscall"
)

// A customer can enter any URL for a webhook, also one that leads into your own network. Your process would then send
// requests there on the customer's behalf. This file decides which addresses are on the internet, and checks each
// connection just before it is opened.

// ErrAddressRefused means that an endpoint's host resolved to an address that [NewWebhooks] is not allowed to
// connect to.
var ErrAddressRefused = errors.New("the address is not allowed")

var (
	// specialRanges are not on the internet, although [netip.Addr.IsGlobalUnicast] accepts them and [netip.Addr.IsPrivate] does not know them.
	specialRanges = []netip.Prefix{
		netip.MustParsePrefix("0.0.0.0/8"),       // this network
		netip.MustParsePrefix("100.64.0.0/10"),   // shared by providers; clouds and VPNs use it as a private range
		netip.MustParsePrefix("192.0.0.0/24"),    // protocols
		netip.MustParsePrefix("192.0.2.0/24"),    // documentation
		netip.MustParsePrefix("198.18.0.0/15"),   // benchmarks
		netip.MustParsePrefix("198.51.100.0/24"), // documentation
		netip.MustParsePrefix("203.0.113.0/24"),  // documentation
		netip.MustParsePrefix("240.0.0.0/4"),     // reserved
		netip.MustParsePrefix("2001::/23"),       // protocols, such as Teredo, whose tunnels can lead to any IPv4 address
		netip.MustParsePrefix("2001:db8::/32"),   // documentation
		netip.MustParsePrefix("2002::/16"),       // 6to4, another kind of tunnel
		netip.MustParsePrefix("3fff::/20"),       // documentation
	}
	// providerRanges are public by their numbers. But they lead to services that a cloud offers only to the machines inside it.
	providerRanges = []netip.Prefix{
		netip.MustParsePrefix("168.63.129.16/32"),      // Azure: the host of the machine
		netip.MustParsePrefix("161.26.0.0/16"),         // IBM Cloud: infrastructure services
		netip.MustParsePrefix("166.8.0.0/14"),          // IBM Cloud: private service endpoints
		netip.MustParsePrefix("199.36.153.4/30"),       // Google Cloud: restricted.googleapis.com
		netip.MustParsePrefix("2600:2d00:2:1000::/56"), // the same
		netip.MustParsePrefix("199.36.153.8/30"),       // Google Cloud: private.googleapis.com
		netip.MustParsePrefix("2600:2d00:2:2000::/56"), // the same
	}
	// globalIPv6 has all IPv6 addresses of the internet.
	globalIPv6 = netip.MustParsePrefix("2000::/3")
	// nat64 has an IPv4 address in its last four bytes. Networks without IPv4 reach the old internet through it.
	nat64 = netip.MustParsePrefix("64:ff9b::/96")
)

// IsPublic reports whether an address is on the public internet. It is false for loopback, private, link-local,
// multicast and reserved addresses, and for those that Azure, Google Cloud and IBM Cloud use for internal services,
// such as 168.63.129.16. It is also false for an IPv6 address that embeds such an IPv4 address.
func IsPublic(address netip.Addr) bool {
	address = address.Unmap()
	if nat64.Contains(address) {
		bytes := address.As16()
		address = netip.AddrFrom4([4]byte(bytes[12:]))
	}
	if !address.IsGlobalUnicast() || address.IsPrivate() {
		return false
	}
	if address.Is6() && !globalIPv6.Contains(address) {
		return false
	}
	hasAddress := func(r netip.Prefix) bool { return r.Contains(address) }
	return !slices.ContainsFunc(specialRanges, hasAddress) && !slices.ContainsFunc(providerRanges, hasAddress)
}

// checkBeforeConnect returns the function Control of a [net.Dialer]. The dialer calls it with the address that it is about to connect to. A
// check of the URL would come too early: the owner of a name can give it another address at any time.
func checkBeforeConnect(isAllowed func(netip.Addr) bool) func(network, address string, _ syscall.RawConn) error {
	return func(_, address string, _ syscall.RawConn) error {
		target, err := netip.ParseAddrPort(address)
		if err != nil || !isAllowed(target.Addr().Unmap()) {
			return fmt.Errorf("%w; use a public one, or set WebhooksOptions.AllowAddress", ErrAddressRefused)
		}
		return nil
	}
}
