// Package onepool compares a fleet with one pool of all its pods, and with spillover: full, in virtual time, for
// make drill-regions.
package onepool
