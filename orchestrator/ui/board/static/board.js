// Keeps the page up to date, and sends its forms without leaving it. All HTML comes from the server.

const content = document.getElementById("content");
const problem = document.getElementById("problem");
const notice = document.getElementById("notice");
const kept = document.getElementById("kept");
const NOTICE_MS = 6000;
const RECONNECT_MS = 2000;
const REPORT_USE_MS = 10000;
let reportedUseAt = Date.now();
let source = null;
let noticeTimer = 0;
let wantsFocus = false;

// Live updates ------------------------------------------------------------------------------------

function connect() {
  source?.close();
  // A browser has six connections to a server, so a hidden tab gives its own up.
  if (document.hidden || !("live" in document.body.dataset)) return;
  const own = (source = new EventSource(location.pathname + location.search));
  let hasStopped = false;
  const on = (name, handle) => own.addEventListener(name, (event) => handle(JSON.parse(event.data)));
  on("page", update);
  on("problem", (text) => {
    hasStopped = false;
    problem.textContent = text && `${text} This page recovers by itself.`;
  });
  on("stopped", () => {
    hasStopped = true;
    problem.textContent = "This board has stopped with its command. To look again, run: convoy board";
  });
  own.onerror = () => {
    if (own.readyState === EventSource.CLOSED) {
      problem.textContent = "The board refuses this page's updates. If it was restarted, open its new link.";
      setTimeout(() => own === source && connect(), RECONNECT_MS);
    } else if (!hasStopped) {
      problem.textContent = "The board does not answer. Reconnecting…";
    }
  };
}

function update({ title, html, digest }) {
  document.title = title;
  if (digest === content.dataset.digest) return;
  content.dataset.digest = digest;
  const written = unsentForms();
  const followed = [...content.querySelectorAll("[data-follow]")];
  const scrolledUp = followed.filter((box) => box.scrollHeight - box.scrollTop - box.clientHeight > 40);
  Idiomorph.morph(content, html, {
    morphStyle: "innerHTML",
    callbacks: {
      beforeNodeMorphed: (old) => !old.matches?.("form:is([aria-busy], [data-edited])"),
      beforeAttributeUpdated: (name) => name !== "open",
    },
  });
  scrollToEnds(scrolledUp);
  if (wantsFocus) content.querySelector("[autofocus]")?.focus();
  wantsFocus = false;
  written.forEach(keepInView);
}

function unsentForms() {
  const hasText = (form) => [...form.querySelectorAll("textarea, [type=file]")].some((field) => field.value.trim());
  return [...document.querySelectorAll("form[data-edited]")].filter(hasText);
}

// A form that has lost its place goes to the top of the page, where its text and files can still be sent.
function keepInView(form) {
  if (form.isConnected || form.ariaBusy || !("edited" in form.dataset)) return;
  form.removeAttribute("id");
  kept.append(form);
  if (document.activeElement === document.body) form.querySelector("textarea").focus();
}

function discard(form) {
  delete form.dataset.edited;
  if (kept.contains(form)) form.remove();
}

// Shows the same page with another query, and keeps the scroll position and what is being typed.
function changeQuery(url) {
  history.replaceState(null, "", url);
  wantsFocus = true;
  connect();
}

function scrollToEnds(except = []) {
  for (const box of content.querySelectorAll("[data-follow]")) {
    if (!except.includes(box)) box.scrollTop = box.scrollHeight;
  }
}

// A fleet on demand stays while somebody reads or types. A tab that is merely open does not keep it.
function reportUse() {
  if (Date.now() - reportedUseAt < REPORT_USE_MS) return;
  reportedUseAt = Date.now();
  fetch("/in-use").catch(() => {}); // the live connection reports a board that is down
}

// Forms -------------------------------------------------------------------------------------------

async function submit(form, button) {
  const comments = unsentForms().filter((one) => form.id === "send-comments" && one.matches(".comment-form"));
  // A button without a text of its own would seem to take the one beside it.
  const ignoresText = !form.querySelector("textarea") && unsentForms().length > comments.length;
  // A plan has an editor and a field for an answer, and each button sends only one of them.
  const ignoredBeside = unsentForms().find((one) => one !== form && form.dataset.plan && one.dataset.plan === form.dataset.plan);
  const ignored = ignoredBeside?.dataset.content ?? (ignoresText && "what you have typed");
  const question = [form.dataset.confirm, ignored && `This does not send ${ignored}. Go on?`];
  if (question.some(Boolean) && !confirm(question.filter(Boolean).join("\n\n"))) return;
  for (const comment of comments) if (!(await send(comment, new FormData(comment)))) return;
  await send(form, new FormData(form, button));
}

async function send(form, fields) {
  if (form.ariaBusy) return false;
  const body = encode(fields);
  form.ariaBusy = "true";
  announce(form.dataset.waiting ?? "Waiting for the fleet…", false, Infinity);
  try {
    const response = await fetch(form.action, { method: "POST", body, headers: { Accept: "application/json" } });
    const { message, url, is_warning } = await answerOf(response);
    announce(message, !response.ok || is_warning);
    if (!response.ok) return false;
    form.reset();
    discard(form);
    if (url) {
      sessionStorage.setItem("notice", message);
      location.assign(url);
    } else {
      // Fetch the updates that were held back from the form.
      delete content.dataset.digest;
      if (form.dataset.then) changeQuery(form.dataset.then);
      else connect();
    }
    return true;
  } catch {
    announce("The board did not answer. It is safe to send the form again.", true);
  } finally {
    form.ariaBusy = null;
    keepInView(form);
  }
}

function encode(fields) {
  const hasFiles = [...fields.values()].some((value) => value instanceof File && value.name);
  return hasFiles ? fields : new URLSearchParams([...fields].filter(([, value]) => !(value instanceof File)));
}

async function answerOf(response) {
  if (response.headers.get("Content-Type")?.startsWith("application/json")) return response.json();
  return { message: response.status === 401 ? "You are signed out. Open the board's link again." : await response.text() };
}

// An error stays until it is dismissed.
export function announce(text, isError = false, milliseconds = isError ? Infinity : NOTICE_MS) {
  clearTimeout(noticeTimer);
  const asCode = (textContent) => Object.assign(document.createElement("code"), { textContent });
  notice.replaceChildren(...text.split(/`([^`\n]+)`/).map((part, index) => (index % 2 ? asCode(part) : part)).filter(Boolean));
  notice.classList.toggle("error", isError);
  if (text && milliseconds < Infinity) noticeTimer = setTimeout(() => announce(""), milliseconds);
}

document.addEventListener("submit", (event) => {
  const form = event.target;
  if (form.method !== "post") return;
  event.preventDefault();
  if (!form.ariaBusy) submit(form, event.submitter);
});
document.addEventListener("click", (event) => {
  const link = event.target.closest("a[data-in-place]");
  if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  const form = link.closest("form");
  if (unsentForms().includes(form) && !confirm("Discard what you have typed?")) return;
  if (form) discard(form);
  changeQuery(link.href);
});
// The reset after the answer would erase what is typed meanwhile.
document.addEventListener("beforeinput", (event) => event.target.form?.ariaBusy && event.preventDefault());
document.addEventListener("input", ({ target }) => target.form?.toggleAttribute("data-edited", true));
document.addEventListener("keydown", ({ key, ctrlKey, metaKey, target }) => {
  if (key === "Escape") announce("");
  const buttons = target.form?.querySelectorAll("button:not([type=button])") ?? [];
  if (key === "Enter" && (ctrlKey || metaKey) && buttons.length === 1) buttons[0].click();
});
document.getElementById("dismiss").addEventListener("click", () => announce(""));
document.getElementById("discard").addEventListener("click", () => kept.querySelectorAll("form").forEach(discard));
document.addEventListener("visibilitychange", connect);
addEventListener("beforeunload", (event) => unsentForms().length && event.preventDefault());
// Not "scroll", which a live update causes, too.
for (const name of ["pointermove", "pointerdown", "wheel", "keydown"]) addEventListener(name, reportUse, { passive: true });
addEventListener("pagehide", () => source?.close());
addEventListener("pageshow", (event) => event.persisted && connect());

announce(sessionStorage.getItem("notice") ?? "");
sessionStorage.removeItem("notice");
scrollToEnds();
connect();
