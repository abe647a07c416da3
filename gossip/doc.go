// Package gossip keeps the members of a fleet in touch: who is there
// (memberlist: SWIM with a shared key), and what each says of itself (records
// signed by the fleet's certificates).
//
// An agent's status goes straight to every director and to the agents of its
// own region, twice a second and at once when it changes; push/pull repairs
// what is lost. A receiver believes nothing but signatures: a record changes
// something only if a certificate of the fleet signed it, allows it, and it is
// newer than what is known. Ages are the receiver's own measure. Statuses
// outlive the membership of who sent them, so that losing sight of members never
// empties a director's picture.
package gossip
