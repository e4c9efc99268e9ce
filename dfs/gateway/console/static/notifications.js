// The targets that are notified of problems and of the events of buckets. For admins; `dfs notify` does the same.

import { get, post } from "./api.js";
import { postAgreed } from "./public.js";
import { button, copyable, count, dialog, field, fill, form, h, named, prose } from "./ui.js";

export async function notificationsPage(root) {
  const show = (answer, wasTested = false) => fill(root, page(answer, wasTested, actions));
  const reload = async () => show(await get("notifications"));
  const actions = {
    add: (values) => postAgreed("add-notification", values, "Replace the target?", "Replace")
      .then((isMade) => isMade && reload()),
    remove: (target) => post("remove-notification", target).then(reload),
    test: async () => show(await post("test-notifications"), true),
  };
  await reload();
}

function page({ targets }, wasTested, actions) {
  return h("div.growth", {},
    h("div.verdict", {},
      h("h1", {}, headline(targets)),
      h("p", {}, "A notice is sent when a problem such as a dead disk begins, and when it ends.")),
    h("div.pair", {}, targets.length > 0 && targetList(targets, wasTested, actions), addForm(actions.add)));
}

function headline(targets) {
  const failing = targets.filter((each) => each.failure).length, all = count(targets.length, "target");
  if (failing) return `${failing} of ${all} could not be notified.`;
  const told = targets.filter((each) => !each.name).length;
  return told ? `Problems are reported to ${count(told, "target")}.` : "Nobody is told of problems.";
}

function targetList(targets, wasTested, { remove, test }) {
  const list = h("ul.advice.targets", { "aria-live": "polite" }, targets.map((each) => row(each, wasTested, remove)));
  return h("section.stack", {}, h("h2", {}, "Targets"), form(list, "Send a test", test));
}

function row({ number, target, is_command, is_heartbeat, name, failure }, wasTested, remove) {
  const confirm = () => dialog(`Stop notifying target ${name || number}?`,
    [h("p", {}, named(target)), h("p.soft", {}, prose("`dfs notify list` shows the targets in full."))], "Remove",
    () => remove({ number, target, name }));
  const outcome = failure ? h("p.error", {}, `The last attempt failed: ${failure}`)
    : h("p.soft", {}, is_command ? "A command" : is_heartbeat ? "A heartbeat" : name ? "A target of events" : "A webhook",
      wasTested && (name ? ". It answers." : ". The test was delivered."));
  return h("li", {}, h("div.row", {}, h("code.grow", {}, `${name || number}: `, named(target)),
    button("Remove", confirm, "bare")), outcome);
}

function addForm(add) {
  const address = field("URL of the webhook", { name: "url", required: true, placeholder: "https://ntfy.sh/my-topic" });
  const heartbeat = field("URL of the heartbeat", { name: "url", required: true, placeholder: "https://hc-ping.com/my-uuid" });
  return h("section.stack", {},
    h("h2", {}, "Add a webhook"),
    form([h("p.soft", {}, "It gets JSON by POST, in a form that ntfy, Slack, Mattermost and Discord take."), address],
      "Add", add),
    h("h2", {}, "Add a heartbeat"),
    form([h("p.soft", {}, "A machine that is off sends nothing. dfs calls this URL every minute while all is well, "
      + "and a service such as healthchecks warns you when the calls stop."), heartbeat],
      "Start the heartbeat", (values) => add({ ...values, is_heartbeat: true })),
    h("h2", {}, "Add a target for the events of buckets"),
    form([h("p.soft", {}, "It is told of new and deleted files. The settings of a bucket choose which."),
      field("Name of the target", { name: "name", required: true }),
      field("URL of the target", { name: "url", required: true, placeholder: "http://app:8080/events" }),
      field("Bearer token (optional)", { name: "token", type: "password", autocomplete: "off" })],
      "Add the target", add),
    h("h2", {}, "Add a command"),
    h("p.soft", {}, "To send mail or run another command, type this on a server:"),
    copyable("dfs notify add --command 'mail -s \"$DFS_NOTICE_TITLE\" me@example.org'"));
}
