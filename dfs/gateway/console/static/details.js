// The pane of one file: what it is, how it is stored, a preview, and its versions.

import { download } from "./actions.js";
import { get, request, session, url } from "./api.js";
import { lastPart, parentOf, publicAddress } from "./links.js";
import { previewRestore } from "./past.js";
import { isReadable } from "./public.js";
import { button, copyable, count, date, exactDate, facts, fill, h, named, size, tag } from "./ui.js";

const PREVIEW = 16384;  // bytes of a text

const problem = (error) => h("p.error", {}, error.message);

/**
 * Build the pane of a file. `moment` is a token, or "" for the present. `rules` say what is public. A picture or a video
 * has a function that can `enlarge` it.
 */
export function detailsPane(file, { moment, rules, actions, close, enlarge }) {
  const known = h("div", {}, basics(file, {})), shown = h("div"), versions = h("section.stack.tight");
  get("details", { name: file.name, moment }).then(async (found) => {
    fill(known, basics(file, found));
    if (found.storage.every(({ spare }) => spare >= 0)) fill(shown, await preview(file, found.media, moment));
  }).catch((error) => fill(shown, problem(error)));
  get("versions", { name: file.name })
    .then((found) => fill(versions, versionList(file.name, found)), (error) => fill(versions, problem(error)));
  return h("aside.pane.stack", { "aria-label": "The chosen file", tabindex: -1 },
    h("div.row", {}, h("h2", {}, named(lastPart(file.name))), button("Close", close, "bare")),
    h("div.row", {}, actions),
    isReadable(rules, file.name) && h("div.stack.tight", {},
      h("p", {}, tag("public", "public"), " Anyone can download it from"),
      copyable(publicAddress(session.endpoint, file.name))),
    known, shown, enlarge && button("Fill the screen", enlarge), versions);
}

function basics(file, { type, modified, link, metadata, tags, lock, storage, sampled }) {
  const pairs = (list) => list?.length > 0 &&
    h("ul", {}, list.map(([key, value]) => h("li", {}, h("span.soft", {}, named(key), value && ": "), named(value))));
  return facts([
    ["Size", size(file.size)],
    ["Type", type && named(type)],
    ["Link to", link && named(link)],
    ["Stored", date(file.at)],
    ["Modified", modified && date(modified) !== date(file.at) && date(modified)],
    ["Lock", lock && lockText(lock)],
    ...(storage ?? []).map((each) => [each.coded ? "Shards" : "Copies", pieces(each, storage.length > 1 || sampled)]),
    ["Metadata", pairs(metadata)],
    ["Tags", pairs(tags)],
  ]);
}

export function lockText({ mode, until, hold }) {
  const retention = mode && `${mode} ${until > Date.now() ? "until" : "expired"} ${date(until)}`;
  return [retention, hold && "legal hold"].filter(Boolean).join(", ");
}

/** One cell for each copy or shard of the chunk that has the fewest. */
function pieces({ scheme, coded, pieces, live, spare, chunks, where, shares_disks }, isPart) {
  const cells = Array.from({ length: pieces }, (_, index) => h(index < live ? "i" : "i.missing"));
  const margin = spare < 0 ? "Too few are left to read it now."
    : spare ? `Survives the loss of ${count(spare, live < pieces ? "more disk" : "disk")}.` : "Survives no lost disk.";
  return [
    h("span.pieces", {}, cells), `${live} of ${pieces}`, coded && ` (${scheme})`,
    where && [chunks > 1 && live < pieces ? ", spread over " : ", on ", named(where)],
    h(live < pieces ? "p.error" : "p.soft", {}, margin),
    shares_disks && h("p.soft", {}, "Some of them lie on the same disk",
      session.admin && [": see ", h("a", { href: "#/" }, "Safety")], "."),
    isPart && h("small", {}, `For ${count(chunks, "chunk")} of this file`),
  ];
}

async function preview(file, media, moment) {
  const src = url("file", { name: file.name, version: file.version, moment });
  if (!file.size) return null;
  if (media === "image") return h("img", { src, alt: "Preview", draggable: "false" });  // a drop would upload it
  if (media) return h(media, { src, controls: true, preload: "metadata" });
  const head = await request(src, { headers: { Range: `bytes=0-${PREVIEW - 1}` } });
  const bytes = new Uint8Array(await head.arrayBuffer());
  const encoding = { "255,254": "utf-16le", "254,255": "utf-16be" }[bytes.slice(0, 2)] ?? "utf-8";
  const text = new TextDecoder(encoding).decode(bytes, { stream: true });
  return /[\0-\x08]/.test(text) ? h("p.soft", {}, "No preview for this kind of file.")
    : h("pre", { tabindex: 0 }, text);
}

function versionList(name, { versions, more, may_restore: mayRestore }) {
  if (!versions.some((each) => each.moment)) return null;
  return [
    h("h3", {}, "Versions"),
    h("ul.versions", {}, versions.map((each) => versionRow(name, mayRestore, each))),
    more && h("p.soft", {}, "The command dfs versions shows the older versions too."),
  ];
}

function versionRow(name, mayRestore, { at, size: bytes, lock, moment }) {
  const folder = parentOf(name), state = bytes === null ? "deleted" : [size(bytes), lock && ` · ${lockText(lock)}`];
  const actions = moment && [
    button("Download", () => download(folder, [lastPart(name)], moment), "bare"),
    mayRestore && button("Restore", () => previewRestore(folder, [lastPart(name)], { token: moment, at }), "bare"),
  ];
  return h("li.row", {}, h("div.grow", {}, h("p", {}, exactDate(at)), h("small", {}, state)),
    actions || (bytes !== null && tag("current")));
}
