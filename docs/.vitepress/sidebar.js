import { readFileSync } from 'node:fs'
import { posix } from 'node:path'

const pageItem = /^(?:-|(\d+\.)) \[([^\]]+)\]\(([^)#]+)\.md\)/gm

// readSidebar derives the sidebar from the index. Each heading becomes a section, and each list item
// that starts with a link to a page becomes an entry.
export function readSidebar(indexFile) {
  const [, ...sections] = readFileSync(indexFile, 'utf8').split(/^## /m)
  return sections.map(parseSection).filter((section) => section.items.length > 0)
}

function parseSection(section, position) {
  const [heading] = section.split(/\r?\n/)
  const items = [...section.matchAll(pageItem)].map(([, number, title, page]) => ({
    text: number ? `${number} ${title}` : title,
    link: posix.join('/docs', page),
  }))
  return { text: heading, items, collapsed: position > 0 }
}
