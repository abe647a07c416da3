// Package totals stores the usage totals from which bills are made, and knows what they lack.
//
// A run is the time from one start of an agent to its stop. A sheet holds one run's totals for one period, which is a
// day or, after 62 days, a month. Only its run adds to a sheet, so of two copies the one with more usage is the later.
// Stores can therefore copy from each other in any order, and a restored or cloned disk neither repeats nor hides usage.
//
// A store's directory has a compressed file for each sheet, and an index of the runs. The index says how much each run
// has counted and how it ended, so a report can name what is missing.
//
// Sheets keep the costs as they were recorded, and how those came about (sections.go). Reports apply corrections of prices.
//
// A sheet sums records as rows of package usage ([usage.Row]), and sheet.go decides which of their columns are stored.
//
// Read run.go, sheet.go and store.go first. count.go and recover.go are an agent's side, and copy.go is a director's.
// repricer.go applies corrections of prices to reports and budgets.
package totals
