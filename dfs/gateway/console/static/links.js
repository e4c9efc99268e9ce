// The addresses of the pages for files. They hold all that Back and a reload need.

const encoded = (name) => name.split("/").map(encodeURIComponent).join("/");

export const isFolder = (entry) => entry.name.endsWith("/");
export const bucketOf = (name) => name.slice(0, name.indexOf("/") + 1);
export const parentOf = (name) => name.replace(/[^/]*\/?$/, "");
export const lastPart = (name) => name.slice(parentOf(name).length);

/** The address of a folder now, or at a time or snapshot. */
export const folderLink = (folder, when) =>
  `#/files/${encoded(folder)}${when ? `?at=${encodeURIComponent(when)}` : ""}`;
/** The address of an entry's folder, with that entry chosen. */
export const entryLink = (name, when) =>
  `${folderLink(parentOf(name), when)}${when ? "&" : "?"}chosen=${encodeURIComponent(lastPart(name))}`;
export const timeLink = (folder, ms) => folderLink(folder, new Date(ms).toISOString());
export const searchLink = (folder, text, when) =>
  `#/search/${encoded(folder)}?${new URLSearchParams(when ? { text, at: when } : { text })}`;
export const settingsLink = (bucket) => `#/settings/${encoded(bucket)}`;
export const publicAddress = (endpoint, name) => `${endpoint}/${encoded(name)}`;
