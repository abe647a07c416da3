// Export of tables as CSV (RFC 4180).

type Cell = string | number | undefined;

/**
 * Matches where a spreadsheet could start a formula: at the start of a cell, and after a character that separates cells
 * in some locales. Spreadsheets also accept the full-width signs.
 */
const formulaStart = /(^|[;\t\r\n])(?=[\s"]*[=+\-@＝＋－＠])/g;

/** Quotes text, and disarms formulas with an apostrophe. Token subjects and model names come from outside. */
const encode = (cell: Cell = ""): string =>
  typeof cell === "number" ? String(cell) : `"${cell.replace(formulaStart, "$1'").replaceAll('"', '""')}"`;

/** Without this mark, Excel does not read the file as UTF-8. */
const byteOrderMark = "\uFEFF";

/** Saves the given fields of each row as a file. */
export function downloadCSV<Field extends string>(name: string, fields: readonly Field[], rows: Partial<Record<NoInfer<Field>, Cell>>[]): void {
  const lines = [fields.join(), ...rows.map((row) => fields.map((field) => encode(row[field])).join())];
  const link = document.createElement("a");
  link.download = name;
  link.href = URL.createObjectURL(new Blob([byteOrderMark, lines.join("\r\n"), "\r\n"], { type: "text/csv" }));
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000); // the download starts asynchronously
}
