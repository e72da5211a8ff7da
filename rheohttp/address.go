package rheohttp

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"syscall"
)

// A customer can enter any URL for a webhook, including one that points into the operator's own network (server-side
// request forgery). This file decides which addresses are public, and checks each connection just before it is opened.

// ErrAddressRefused means that an endpoint's host resolved to an address that [NewWebhooks] is not allowed to
// connect to.
var ErrAddressRefused = errors.New("the address is not allowed")

var (
	// specialRanges are not on the public internet, even though they pass [netip.Addr.IsGlobalUnicast] and are not
	// covered by [netip.Addr.IsPrivate].
	specialRanges = []netip.Prefix{
		netip.MustParsePrefix("0.0.0.0/8"),       // "this network"
		netip.MustParsePrefix("100.64.0.0/10"),   // carrier-grade NAT, also used by clouds and VPNs
		netip.MustParsePrefix("192.0.0.0/24"),    // IETF protocol assignments
		netip.MustParsePrefix("192.0.2.0/24"),    // documentation
		netip.MustParsePrefix("198.18.0.0/15"),   // benchmarks
		netip.MustParsePrefix("198.51.100.0/24"), // documentation
		netip.MustParsePrefix("203.0.113.0/24"),  // documentation
		netip.MustParsePrefix("240.0.0.0/4"),     // reserved
		netip.MustParsePrefix("2001::/23"),       // IETF protocols, including Teredo tunnels to any IPv4 address
		netip.MustParsePrefix("2001:db8::/32"),   // documentation
		netip.MustParsePrefix("2002::/16"),       // 6to4 tunnels
		netip.MustParsePrefix("3fff::/20"),       // documentation
	}
	// providerRanges look public, but lead to services that a cloud provider offers only to its own machines.
	providerRanges = []netip.Prefix{
		netip.MustParsePrefix("168.63.129.16/32"),      // Azure: the VM's host
		netip.MustParsePrefix("161.26.0.0/16"),         // IBM Cloud: infrastructure services
		netip.MustParsePrefix("166.8.0.0/14"),          // IBM Cloud: private service endpoints
		netip.MustParsePrefix("199.36.153.4/30"),       // Google Cloud: restricted.googleapis.com
		netip.MustParsePrefix("2600:2d00:2:1000::/56"), // likewise, for IPv6
		netip.MustParsePrefix("199.36.153.8/30"),       // Google Cloud: private.googleapis.com
		netip.MustParsePrefix("2600:2d00:2:2000::/56"), // likewise, for IPv6
	}
	// globalIPv6 contains all public IPv6 addresses.
	globalIPv6 = netip.MustParsePrefix("2000::/3")
	// nat64 addresses embed an IPv4 address in their last four bytes, so that IPv6-only networks can reach IPv4 hosts.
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

// checkBeforeConnect returns a Control function for [net.Dialer], which sees the resolved address just before
// connecting. Checking the URL instead would allow DNS rebinding, since a name's owner can change its address at any
// time.
func checkBeforeConnect(isAllowed func(netip.Addr) bool) func(network, address string, _ syscall.RawConn) error {
	return func(_, address string, _ syscall.RawConn) error {
		target, err := netip.ParseAddrPort(address)
		if err != nil || !isAllowed(target.Addr().Unmap()) {
			return fmt.Errorf("%w; use a public one, or set WebhooksOptions.AllowAddress", ErrAddressRefused)
		}
		return nil
	}
}
