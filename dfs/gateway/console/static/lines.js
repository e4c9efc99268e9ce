// The lines of the Safety page. All chunks lie side by side, the safest on the left. The first line is solid where
// they can be read, and each further line where they survive one more lost disk (picture.py).

import { h, number } from "./ui.js";

export function lines({ captions, bands, note }) {
  if (!bands.length) return h("div.lines", {}, h("div.line", {}, h("i.unwanted", { style: { flexGrow: 1 } })));
  return h("div", {},
    h("div.lines", {}, captions.map((caption, row) => [line(bands, row), h("small", {}, caption)])),
    h("p.row.legend", {}, h("span", {}, `${note}:`), bands.map((band) => legendEntry(band, captions.length))));
}

const look = (band, row) => band.lines[row] ?? "unwanted";

/** Adjacent bands that look alike are drawn as one piece, because a seam would look like damage. */
function line(bands, row) {
  const pieces = [];
  for (const band of bands) {
    if (pieces.at(-1)?.look !== look(band, row)) pieces.push({ look: look(band, row), chunks: 0 });
    pieces.at(-1).chunks += band.chunks;
  }
  const widths = pieces.map((piece) => h(`i.${piece.look}`, { style: { flexGrow: piece.chunks } }));
  return h("div.line", {}, widths);
}

function legendEntry(band, rows) {
  const sign = h("span.glyph", {}, Array.from({ length: rows }, (_, row) => h(`i.${look(band, row)}`)));
  return h("span", {}, sign, h("b", {}, number(band.chunks)), ` ${band.label}`);
}
