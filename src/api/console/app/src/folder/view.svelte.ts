// How this device shows folders: as lists or as tiles.
const KEY = 'onggi.view'

class View {
  tiles = $state(localStorage.getItem(KEY) === 'tiles')

  toggle = (): void => {
    this.tiles = !this.tiles
    localStorage.setItem(KEY, this.tiles ? 'tiles' : 'list')
  }
}

export const view = new View()
