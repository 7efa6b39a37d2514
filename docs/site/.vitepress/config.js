import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { slug } from "github-slugger";
import { defineConfig } from "vitepress";

const read = (path) => readFileSync(new URL(`../pages/${path}`, import.meta.url), "utf8");

/** The sidebar repeats the sections and links of the index, so there is only one list of pages. */
function readSections() {
  const [, ...sections] = read("docs/README.md").split(/^#{2,3} /m);
  return sections
    .map((section) => ({
      text: section.split("\n")[0],
      // Only the core, whose lists are numbered, is open.
      collapsed: !/^1\. /m.test(section),
      items: findListedPages(section),
    }))
    .filter(({ items }) => items.length > 0);
}

/** Returns the link with which each list item begins. */
function findListedPages(markdown) {
  const links = markdown.matchAll(/^ *(?:-|\d+\.) \[([^\]]+)\]\((.+?)\.md(#.+?)?\)/gm);
  return [...links].map(([, text, path, anchor = ""]) => ({
    text: text.replace(/\s+/g, " "),
    link: join("/docs", path).replace(/README$/, "") + anchor,
  }));
}

function readEntryPoints() {
  const links = read("api/README.md").matchAll(/^\| \[(.+?)\]\((.+?)README\.md\)/gm);
  return [...links].map(([, text, path]) => ({ text, link: join("/api", path) }));
}

/** Points links at the pages that stand for a README or a source file on the site. */
function rewriteLinks(markdown) {
  const renderLink = markdown.renderer.rules.link_open;
  markdown.renderer.rules.link_open = (tokens, index, options, env, self) => {
    const href = tokens[index].attrGet("href");
    const isSource = existsSync(join(dirname(env.path), `${href}.md`));
    tokens[index].attrSet("href", isSource ? `${href}.md` : href.replace("README.md", "index.md"));
    return renderLink(tokens, index, options, env, self);
  };
}

export default defineConfig({
  title: "tsoracle for Node",
  description: "Strictly increasing timestamps, gapless sequences and leases",
  srcDir: "pages",
  outDir: "dist",
  rewrites: (path) => path.replace("README.md", "index.md"),
  metaChunk: true,
  head: [["link", { rel: "icon", href: "data:," }]],
  markdown: { anchor: { slugify: slug }, config: rewriteLinks },
  themeConfig: {
    search: { provider: "local" },
    outline: [2, 3],
    nav: [
      { text: "Manual", link: "/docs/" },
      { text: "API", link: "/api/" },
      { text: "Examples", link: "/examples/" },
      { text: "Changelog", link: "/CHANGELOG" },
    ],
    sidebar: {
      "/api/": readEntryPoints(),
      "/": readSections(),
    },
  },
});
