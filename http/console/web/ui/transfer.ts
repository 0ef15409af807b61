// Moves text and files out of the page and into it, and shows short confirmations.

import { signal } from "@preact/signals";

const TOAST_MS = 3500;
/** The browser needs the address of a download only until it has begun. */
const DOWNLOAD_URL_MS = 60_000;

export const toast = signal("");
let toastTimer: ReturnType<typeof setTimeout> | undefined;

export function confirmBriefly(message: string): void {
  toast.value = message;
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => {
    toast.value = "";
  }, TOAST_MS);
}

/** Copies by a copy event, because plain HTTP has no `navigator.clipboard`. */
export function copyText(text: string, confirmation = "Copied"): void {
  let isCopied = false;
  const write = (event: ClipboardEvent): void => {
    event.clipboardData?.setData("text/plain", text);
    event.preventDefault();
    event.stopPropagation();
    isCopied = true;
  };
  addEventListener("copy", write, true);
  document.execCommand("copy");
  removeEventListener("copy", write, true);
  if (isCopied) confirmBriefly(confirmation);
  else {
    const written = navigator.clipboard?.writeText(text) ?? Promise.reject();
    written.then(
      () => confirmBriefly(confirmation),
      () => confirmBriefly("The browser does not allow copying."),
    );
  }
}

export function saveFile(name: string, contents: BlobPart[]): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob(contents));
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), DOWNLOAD_URL_MS);
}

/** Opens the browser's file dialog. */
export function chooseFile(accept: string, take: (file: File) => void): void {
  const input = Object.assign(document.createElement("input"), { type: "file", accept });
  input.onchange = () => input.files?.[0] && take(input.files[0]);
  input.click();
}
