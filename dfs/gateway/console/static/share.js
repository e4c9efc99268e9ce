// Making a shared link, and ending one.

import { onlyHere } from "./actions.js";
import { post } from "./api.js";
import { button, choice, copyable, date, dialog, field, h, named, toast } from "./ui.js";

export function share(name, title) {
  const spans = choice("The link expires after", "seconds", [[86400, "1 day"], [3600, "1 hour"], [604800, "7 days"]]);
  const box = dialog(["Share ", named(title)], [spans, h("p", {}, button("End an earlier link", () => {
    box.close();
    endLink();
  }, "bare"))], "Make link", async ({ seconds }) => {
    const { link: address, until } = await post("share", { name, seconds: Number(seconds) });
    const link = new URL(address, location.href).href; // only a path, if the gateway does not know its own URL
    dialog(["Link to ", named(title)], [
      copyable(link),
      h("p", {}, `Whoever has it can open this file until ${date(until)}.`),
      h("p.soft", {}, "The link follows the file if that is renamed or moved. ",
        "It stops working if the file is deleted or replaced, and works again if the file is restored."),
      h("p.soft", {}, "To end it for good, press Share again and choose \"End an earlier link\"."),
      onlyHere(link),
    ]);
  });
}

function endLink() {
  dialog("End a link", [
    field("The link", { name: "link", required: true }),
    h("p.soft", {}, "Paste it from where you sent it, since dfs keeps no list of links. Other links go on working."),
  ], "End link", async (values) => {
    await post("end-link", values);
    toast("The link has ended");
  });
}
