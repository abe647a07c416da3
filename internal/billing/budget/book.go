// Package budget defines teams and prices, and reads the amounts that operators write. It performs no I/O.
//
// Operators set both as changes of the kinds [TeamKind] and [PriceKind], whose records are a [Team] and a [Price].
// Package regions/tenants/accounts enforces the limits. A [Correction] changes a price for the past, and a [Bill] applies it.
//
// Public types expose [Book] and [Price], so their exported fields and methods are permanent API. Add functions instead.
//
// users.go bounds the number of users that a key can name.
package budget

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"sync"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
)

// The kinds of change. A team's change has the team's name, and a price's has [Item.String].
const (
	TeamKind  = "team"
	PriceKind = "price"
)

// Team holds the limits that all keys of a team share. It may have none.
type Team struct {
	Limits quota.Limits `json:"Limits"`
}

var teamName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,30}[a-z0-9])?$`) })

// CheckTeamName returns an error of the form "problem; remedy" unless a team can have the name.
func CheckTeamName(name string) error {
	if !teamName().MatchString(name) {
		return fmt.Errorf("%q is not a valid team name; use 1 to 32 lowercase letters, digits or hyphens, with no hyphen at either end", name)
	}
	return nil
}

// Book holds the teams and prices of an installation. The zero value is empty. A book that a gateway uses must not
// change; see [Book.Clone].
type Book struct {
	Teams       map[string]Team
	Prices      map[Item]Price
	corrections Corrections
}

// CorrectionsOf returns a book's corrections.
func CorrectionsOf(b *Book) Corrections { return b.corrections }

// Correct adds a valid correction to a book. It leaves the current price as it is.
func Correct(b *Book, c Correction) { b.corrections = b.corrections.With(c) }

// Holds reports whether a book holds the changes of a kind.
func Holds(kind string) bool { return kind == TeamKind || kind == PriceKind || kind == CorrectionKind }

// Clone returns a copy that can be changed.
func (b *Book) Clone() Book { return Book{maps.Clone(b.Teams), maps.Clone(b.Prices), b.corrections} }

// Over returns a copy that also has the teams and prices of base, where it has none of the same name.
func (b *Book) Over(base *Book) Book {
	out := Book{map[string]Team{}, map[Item]Price{}, b.corrections}
	for _, from := range []*Book{base, b} {
		maps.Copy(out.Teams, from.Teams)
		maps.Copy(out.Prices, from.Prices)
	}
	return out
}

// Remove removes a team or a price.
func (b *Book) Remove(kind, name string) {
	switch kind {
	case TeamKind:
		delete(b.Teams, name)
	case PriceKind:
		delete(b.Prices, ParseItem(name))
	}
}

// Set stores the team, price or correction that read decodes. If that is invalid, it removes the earlier one, so that the keys that
// depend on it are refused.
func (b *Book) Set(kind, name string, read func(into any) error) error {
	set := b.setPrice
	switch kind {
	case TeamKind:
		set = b.setTeam
	case CorrectionKind:
		set = b.addCorrection
	}
	if err := set(name, read); err != nil {
		b.Remove(kind, name)
		return fmt.Errorf("%s %q: %w", kind, name, err)
	}
	return nil
}

func (b *Book) setTeam(name string, read func(any) error) error {
	var t Team
	if err := read(&t); err != nil {
		return err
	}
	if err := CheckTeamName(name); err != nil {
		return err
	}
	if _, err := t.Limits.Validate(); err != nil {
		return err
	}
	if b.Teams == nil {
		b.Teams = map[string]Team{}
	}
	b.Teams[name] = t
	return nil
}

func (b *Book) setPrice(name string, read func(any) error) error {
	var p Price
	if err := read(&p); err != nil {
		return err
	}
	item := ParseItem(name)
	if err := cmp.Or(item.Validate(), p.Validate()); err != nil {
		return err
	}
	if b.Prices == nil {
		b.Prices = map[Item]Price{}
	}
	b.Prices[item] = p
	return nil
}

func (b *Book) addCorrection(_ string, read func(any) error) error {
	var c Correction
	if err := cmp.Or(read(&c), c.Validate()); err != nil {
		return err
	}
	Correct(b, c)
	return nil
}
