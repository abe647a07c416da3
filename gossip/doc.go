// Package gossip maintains fleet membership and distributes signed records between agents and
// directors. Membership uses memberlist (SWIM with a shared encryption key).
//
// An agent sends its status directly to every director and to the agents of its
// region, twice a second and on change. Push/pull, memberlist's periodic full
// exchange between two members, repairs losses. A record is accepted only if it
// is signed with a fleet certificate that permits its content and is newer than
// the stored version. Ages use the receiver's clock. Statuses outlive their
// sender's membership, so a gossip failure never empties a director's view.
//
// # Reading order
//
//   - Lifecycle: options.go, node.go, memberlist.go, delegate.go, members.go.
//   - Sending: publish.go, epoch.go, send.go, sendqueue.go.
//   - Receiving: receive.go, store.go, snapshot.go, persist.go.
//   - Loss recovery: digest.go, broadcast.go, repair.go, statusprobe.go.
//   - Security: identity.go, certs.go, revocation.go, transport.go, keys.go.
//   - Changes to API keys and model routes: changes.go, changesync.go, changeorigin.go.
//   - Other features: overrides.go, links.go, linksync.go, coordinates.go, views.go, usage.go, rosters.go (adapters and idle
//     models), reports.go (a member's own problems), addresses.go (a director that moves),
//     laststatus.go (a region that outlasts its certificate).
//
// # Subpackages
//
//   - Message formats: wire, challenge (status probe), changeset (signed changes, and how they merge).
//   - Security: fleet (PKI), trust (record verification), ring (keyring).
//   - Transport: sockets, uplink (TLS links), lane (send queue), relay (broadcast queue).
//   - Timing and topology: beat (heartbeats), rejoin, mesh (RTTs), view (view comparison).
//   - Support: operator (admin API), gossiptest (in-memory network).
package gossip
