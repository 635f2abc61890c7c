// Uploads files and folders that were dropped or pasted.
import { attempt } from '../folder/actions'
import type { Door } from './door'
import { foundIn } from './dropped'
import { tray } from './tray.svelte'

/** Must be called during the event, because the data of a drop is empty afterwards. */
export function receive(folder: string, data: DataTransfer, door?: Door): void {
  const found = foundIn(data)
  void attempt(() => tray.add(folder, found, door))
}
