// Bundles `web` into the directory named by the argument: the page, its script and styles, the licences of the
// libraries in them, and compressed copies. `build.rs` and scripts/console.sh run it.

import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { brotliCompressSync, gzipSync } from "node:zlib";
import { build } from "esbuild";

/** @type {(name: string, contents: Uint8Array) => void} */
function writeCompressed(name, contents) {
  writeFileSync(join(directory, name), contents);
  writeFileSync(join(directory, `${name}.gz`), gzipSync(contents, { level: 9 }));
  writeFileSync(join(directory, `${name}.br`), brotliCompressSync(contents));
}

/** @type {(packageDirectory: string) => string} */
function licenceOf(packageDirectory) {
  const { name, version, license } = JSON.parse(readFileSync(join(packageDirectory, "package.json"), "utf8"));
  const files = readdirSync(packageDirectory).filter((file) => /^(licen[cs]e|notice)/i.test(file));
  const texts = files.sort().map((file) => readFileSync(join(packageDirectory, file), "utf8").trim());
  return [`${name} ${version} (${license})`, ...texts].join("\n\n");
}

const directory = process.argv[2];
mkdirSync(directory, { recursive: true });
const { outputFiles, metafile } = await build({
  entryPoints: { console: "web/main.tsx" },
  outdir: directory,
  bundle: true,
  minify: true,
  format: "esm",
  target: ["es2022", "chrome111", "firefox121", "safari16.5"],
  loader: { ".svg": "dataurl" },
  legalComments: "none",
  metafile: true,
  write: false,
});
for (const file of outputFiles) {
  writeCompressed(file.path.endsWith(".css") ? "console.css" : "console.js", file.contents);
}
for (const name of ["index.html", "icon.svg"]) {
  writeFileSync(join(directory, name), readFileSync(join("web", name)));
}
const packages = Object.keys(metafile.inputs).flatMap(
  (path) => path.match(/^.*node_modules\/(?:@[^/]+\/)?[^/]+/) ?? [],
);
const licences = [...new Set(packages)].sort().map(licenceOf);
writeFileSync(join(directory, "licences.txt"), `${licences.join(`\n\n${"-".repeat(80)}\n\n`)}\n`);
