// The XML of a setting as a tree, for changing a part of it.
// Invariant: texts stay as the server wrote them, so whatever is not changed is written back as it came.
import { escaped, unescaped } from './xml'

export interface XmlNode {
  name: string
  /** Escaped. */
  text: string
  children: XmlNode[]
}

/** Reads a document of the server, which has no comments, and no attributes but its namespace. */
export function parse(document: string): XmlNode | undefined {
  const top = branch('')
  const open = [top]
  for (const [, end, name, empty, text] of document.matchAll(/<(\/?)(\w+)[^>]*?(\/?)>|<\?.*?\?>|([^<]+)/g)) {
    const parent = open.at(-1) ?? top
    if (name === undefined) parent.text += text ?? ''
    else if (end) open.pop()
    else {
      const node = branch(name)
      parent.children.push(node)
      if (!empty) open.push(node)
    }
  }
  return top.children[0]
}

export const written = ({ name, text, children }: XmlNode): string => `<${name}>${children.length > 0 ? children.map(written).join('') : text}</${name}>`

export const leaf = (name: string, value: string): XmlNode => ({ name, text: escaped(value), children: [] })
export const branch = (name: string, ...children: XmlNode[]): XmlNode => ({ name, text: '', children })

export const all = (node: XmlNode | undefined, name: string): XmlNode[] => node?.children.filter((child) => child.name === name) ?? []
export const find = (node: XmlNode | undefined, ...path: string[]) => path.reduce((parent, name) => all(parent, name)[0], node)
/** Returns an empty text if there is no such element. */
export const value = (node: XmlNode | undefined, ...path: string[]): string => unescaped(find(node, ...path)?.text ?? '')
export const values = (node: XmlNode, name: string): string[] => all(node, name).map((child) => value(child))

/** Returns the node with others in the place of its children of this name. */
export function replaced(node: XmlNode, name: string, others: XmlNode[]): XmlNode {
  const at = node.children.findIndex((child) => child.name === name)
  const kept = node.children.filter((child) => child.name !== name)
  return { ...node, children: kept.toSpliced(at < 0 ? kept.length : at, 0, ...others) }
}

/** Like `replaced`, with one element for each text that is not empty. */
export const withValues = (node: XmlNode, name: string, ...texts: string[]): XmlNode =>
  replaced(node, name, texts.filter(Boolean).map((text) => leaf(name, text)))
